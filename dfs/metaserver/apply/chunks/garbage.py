"""Garbage collection: the records of an ended file are removed in bounded commands, as its nodes report that they have
deleted its chunks.

A node that is dead keeps its place in the chunk's record until it comes back and deletes: an order that was not carried
out is never forgotten.
"""

from attrs import evolve

from dfs.metaserver.apply.answers import Collected
from dfs.metaserver.apply.commands import CollectGarbage
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest
from dfs.protocol.redundancy import is_shard


def collect(state: Transaction, command: CollectGarbage) -> Collected:
    if state.garbage(command.file_id) is None:
        if state.file(command.file_id) is not None or state.upload(command.file_id) is not None:
            raise BadRequest("the file lives; nothing of it is garbage")
        return Collected(True)
    for item in command.freed:
        free(state, command.file_id, item.index, item.node)
    if state.first(schema.CHUNKS, command.file_id):
        return Collected(False)
    state.put_garbage(command.file_id, None)
    state.head.garbage -= 1
    return Collected(True)


def free(state: Transaction, file_id: int, index: int, node: int) -> None:
    """Record that a node holds nothing of an ended file's chunk any more.  The chunk's record goes with its last
    node."""
    state.put_retired(node, file_id, index, None)
    chunk = state.chunk(file_id, index)
    if chunk is None:
        return
    state.remove_replica(node, file_id, index)
    nodes = tuple(each for each in chunk.nodes if each != node)
    tried = tuple(each for each in chunk.tried if each != node)
    if nodes or tried:
        state.put_chunk(file_id, index, evolve(chunk, nodes=nodes, tried=tried))
        return
    state.put_chunk(file_id, index, None)
    state.index_replica_count(file_id, index, 0, 0)
    if chunk.committed and not is_shard(index):
        state.head.chunks -= 1

"""Counts the failures that stored bytes survive, so that a merge never makes them less safe (doc/adr/merges.md)."""

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple

from dfs.metaserver.tables.records import FileRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.redundancy import Policy, Scheme, crowding, follows_policy, losses_survived, machines_survived


class Survival(NamedTuple):
    """How many disks may be lost, or else how many machines, whichever they are.  Unreadable bytes have -1 disks."""

    disks: int
    machines: int

    def covers(self, other: Survival) -> bool:
        return self.disks >= other.disks and self.machines >= other.machines

    def at_most(self, other: Survival) -> Survival:
        return Survival(min(self.disks, other.disks), min(self.machines, other.machines))


def of_chunk(state: Transaction, content: int, index: int, counts: Callable[[int], bool]) -> Survival:
    """What a chunk survives with its copies or shards on the nodes that ``counts`` accepts."""
    if (chunk := state.chunk(content, index)) is None:
        return Survival(-1, 0)
    holders: Collection[int] = list(filter(counts, chunk.nodes))
    if chunk.scheme is not None:
        shards = (state.chunk(content, each) for each in chunk.scheme.indexes(index))
        holders = [node for shard in shards if shard for node in list(filter(counts, shard.nodes))[:1]]

    scheme = chunk.scheme or Scheme.copies(1)
    by_machine = Counter(node.machine for node in map(state.node, holders) if node is not None)
    return Survival(max(-1, scheme.tolerance(len(holders))), losses_survived(scheme, by_machine.values()))


def to_keep(state: Transaction, content: int, offset: int, coding: Policy | None) -> Survival:
    """What a replacement of the chunk at this offset must survive.  Disks that are away count, since they may return.

    :param coding: the folder's policy, if the replacement is coded by it.  Bytes that follow a policy need no more than
        that promises, even if they had more as small copies.
    """
    file = state.file(content)
    assert file is not None
    index = offset // file.chunk_size
    chunk = state.chunk(content, index)
    spare = chunk.scheme.parity if chunk and chunk.scheme else file.replication - 1
    kept = of_chunk(state, content, index, lambda _: True).at_most(Survival(spare, spare))
    if coding is None or not follows_policy(file.replication, file.spec):
        return kept
    return kept.at_most(Survival(coding.scheme.parity, coding.scheme.parity // coding.per_machine))


def policy_of(state: Transaction, file: FileRecord) -> Policy | None:
    """The policy that new bytes of a file follow, if any."""
    if not follows_policy(file.replication, file.spec):
        return None
    return state.folder(file.name).settings.policy or state.default_policy()


def of_upload(state: Transaction, file: FileRecord, machines: Sequence[int]) -> tuple[Survival, Policy | None]:
    """What new bytes of a file would survive now, and the policy by which they would be coded, if any.

    :param machines: the number of disks on each that take uploads.
    """
    policy = policy_of(state, file)
    if policy is not None and policy.scheme.is_coded and crowding(policy.scheme, machines) is not None:
        return Survival(policy.scheme.parity, machines_survived(policy.scheme, machines)), policy
    copies = min(policy.scheme.written_copies if policy else file.replication, sum(machines))
    return Survival(copies - 1, min(copies, len(machines)) - 1), None

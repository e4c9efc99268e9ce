"""Checks the counts of stored bytes: each content counts once, for the best of the files that reach it.

The sums that the state machine keeps step by step are worked out anew, from the files down to their contents.
"""

from collections import Counter

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import NEVER, FileRecord, FileState, Holder, Keeper, StoredBytes

_ALL = 1 << 30


def _keeper(file: FileRecord) -> Keeper:
    if file.state is FileState.LIVE:
        return Keeper.NAME
    return {Holder.VERSION: Keeper.VERSION, Holder.TRASH: Keeper.TRASH}.get(file.past.holder, Keeper.HISTORY)


def keepers(store: IKeyValueStore) -> dict[int, Keeper]:
    """By id, the best keeper of each content and list that some file reaches."""
    files = dict(schema.FILES.page(store, _ALL))
    found: dict[int, Keeper] = {}
    roots = [(_keeper(file), file_id) for file_id, file in files.items() if file.state is not FileState.CONTENT]
    for keeper, root in sorted(roots):
        reached = [root]
        while reached:
            if not (target := reached.pop()) or target in found:
                continue
            found[target] = keeper
            reached += [files[target].extents] if target in files else []
            reached += [row.content for _, row in schema.EXTENTS.page(store, _ALL, target)]
            reached += [recipe.content for _, recipe in schema.PARTS.page(store, _ALL, target)]
    return found


def stored_bytes_problem(store: IKeyValueStore) -> str:
    """Recount the stored bytes, and return the first error or "".  The sums must be right whenever no counting is left
    to do.
    """
    head = schema.HEAD.get(store)
    if head is None:
        return ""
    if head.unsettled != len(schema.UNSETTLED.scan(store, _ALL)):
        return "the unsettled lists are miscounted"
    if head.unsettled or head.counted_to != NEVER:
        return ""

    files = dict(schema.FILES.page(store, _ALL))
    reached = keepers(store)
    contents = [(reached[each], file.size) for each, file in files.items() if each in reached and not file.extents]
    total = sum((StoredBytes.of(keeper, size, 1) for keeper, size in contents if size), StoredBytes())
    if head.stored != total:
        return f"the cluster is said to store {head.stored}, but it stores {total}"
    if sum((each for _, each in schema.STORED.page(store, _ALL)), StoredBytes()) != total:
        return "the stored bytes of the folders do not add up"
    if stray := dict(schema.CLAIMS.page(store, _ALL)).keys() - reached.keys():
        return f"no file reaches what is claimed: {min(stray):x}"

    in_trash = Counter[str]()
    for file_id, file in files.items():
        in_trash[file.name] += file.size if reached.get(file_id) is Keeper.TRASH and not file.extents else 0
    named = {name: row.number for name, row in schema.TRASH_BY_NAME.page(store, _ALL)}
    ranked = [schema.TRASH_BY_SIZE.parse(key) for key, _ in schema.TRASH_BY_SIZE.scan(store, _ALL)]
    wrong = [name for name in named if named[name] > in_trash[name]]
    wrong += [name for rank, name in ranked if named.get(name) != NEVER - rank]
    return f"the trash of {wrong[0]!r} is miscounted" if wrong else ""

"""Checks the reference counts of shared bytes: no byte goes while something needs it, and none stays for nobody.

The counts that the state machine keeps step by step are counted anew from the tables.
"""

from collections import Counter
from collections.abc import Iterator

from dfs.codec.compile import Codec
from dfs.kv.interfaces import IKeyValueStore, prefix_end
from dfs.metaserver.tables import records, schema


def _table[Record](store: IKeyValueStore, letter: bytes, codec: Codec[Record]) -> Iterator[tuple[int, Record]]:
    """Yield each record of a table, with the id that its key begins with."""
    start = letter
    while pairs := store.scan(start, prefix_end(letter), 1000):
        yield from ((int.from_bytes(key[1:9], "big"), codec.decode(value)) for key, value in pairs)
        start = pairs[-1][0] + b"\x00"


def sharing_problem(store: IKeyValueStore) -> str:
    """Recount the references to shared content, and return the first error or "".  The counts must be right after every
    log entry, except during a rebuild.
    """
    files = dict(_table(store, b"F", schema.FILES.codec))
    lists = dict(_table(store, b"Y", schema.EXTENT_LISTS.codec))
    uploads = dict(_table(store, b"p", schema.MULTIPARTS.codec))
    parts = list(_table(store, b"z", schema.PARTS.codec))

    # Count anew who refers to each content, and who holds each list of extents.
    rows = [(lists[number].has_branches, row.content) for number, row in _table(store, b"X", schema.EXTENTS.codec)]
    references = Counter(content for is_list, content in rows if content and not is_list)
    references.update(part.content for _, part in parts if not part.extents)
    references.update(file_id for file_id, _ in _table(store, b"^", schema.BACKUPS.codec))
    holders = Counter(file.extents for file in files.values() if file.extents)
    holders.update(content for is_list, content in rows if is_list)
    holders.update(part.extents for _, part in parts if part.extents)
    holders.update(upload.assembly.extents for upload in uploads.values() if upload.assembly)

    # The counts that the state machine has kept.
    counted = {content: record.number for content, record in _table(store, b"V", schema.REFERENCES.codec)}
    held = {number: record.holders for number, record in lists.items() if record.holders}
    nameless = {number for number, file in files.items() if file.ends_ms == records.KEPT}

    problems = {
        "content is needed and gone": references.keys() - files.keys(),
        "content is kept for nobody": nameless - references.keys(),
        "references are miscounted": {number for number, _ in counted.items() ^ references.items()},
        "holders are miscounted": {number for number, _ in held.items() ^ holders.items()},
        "a list is kept for nobody, or ends too soon": {
            number for number in lists if (number in held) == bool(store.get(schema.ENDED_LISTS.key(number)))
        },
        "a file that is gone follows folders": dict(_table(store, b"k", schema.FOLLOWED.codec)).keys() - files.keys(),
        "parts have no owner": {owner for owner, _ in parts} - {*uploads, *files, *lists},
    }
    for text, ids in problems.items():
        if ids:
            return f"{text}: {min(ids):x}"
    return ""

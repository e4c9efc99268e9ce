"""Checks that the tables of the trash, windows, snapshots and versions agree with the records of the files that they
hold.
"""

from collections import Counter, defaultdict
from itertools import pairwise
from typing import Any

from attrs import asdict

from dfs.kv.interfaces import IKeyValueStore, scan_all
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.name_row import copy_of
from dfs.metaserver.tables.records import NEVER, UNENDING_MS, FileRecord, FileState, Holder
from dfs.metaserver.tables.table import Table
from dfs.protocol.messages.folders import top_folder


def rows(store: IKeyValueStore, table: Table[Any]) -> dict[tuple[Any, ...], Any]:
    return {table.parse(key): table.codec.decode(value) for key, value in scan_all(store, table.letter)}


def history_problem(store: IKeyValueStore) -> str:
    """Return the first disagreement between the history tables and the files, or "".  They must agree after every log
    entry.
    """
    files = {key[0]: file for key, file in rows(store, schema.FILES).items() if file.state is not FileState.CONTENT}
    past = {file_id: file for file_id, file in files.items() if file.state is not FileState.LIVE}
    versions = rows(store, schema.VERSIONS)
    head = queries.head(store)
    assert head is not None

    held = {holder: {at: file for at, file in past.items() if file.past.holder is holder} for holder in Holder}
    former = {(file.name, file.past.until): file_id for file_id, file in past.items() if file.past.until}
    visible = [file for file in held[Holder.TRASH].values() if file.is_listed]
    names = rows(store, schema.NAMES)
    copies = {name: row.copy for name, row in names.items() if row.copy}

    # For each subject: what the tables say, and what follows from the records of the files.
    pairs: dict[str, tuple[object, object]] = {
        "former names": ({key: row.number for key, row in rows(store, schema.FORMER).items()}, former),
        "the copies in the rows of names": (copies, {name: copy_of(files[names[name].number]) for name in copies}),
        "the trash": (set(rows(store, schema.WAITING)), {(f.ends_ms, at) for at, f in held[Holder.TRASH].items()}),
        "the open drafts": (
            set(rows(store, schema.OPEN_DRAFTS)),
            {(file.since, file.name) for file in files.values() if file.is_draft and file.state is FileState.LIVE},
        ),
        "the drafts in the trash": (
            set(rows(store, schema.TRASHED_DRAFTS)),
            {(f.ends_ms, at) for at, f in held[Holder.TRASH].items() if f.is_draft and f.ends_ms != UNENDING_MS},
        ),
        "the drafts among the versions": ([file for file in held[Holder.VERSION].values() if file.is_draft], []),
        "windows": (
            set(rows(store, schema.IN_WINDOW)),
            {(top_folder(file.name), file.past.until, at) for at, file in held[Holder.WINDOW].items()},
        ),
        "snapshots": (
            set(rows(store, schema.IN_SNAPSHOT)),
            {(top_folder(file.name), file.past.snapshot, at) for at, file in held[Holder.SNAPSHOT].items()},
        ),
        "versions": (
            {key: row.file_id for key, row in versions.items() if row.file_id},
            {(file.name, NEVER - file.order): at for at, file in held[Holder.VERSION].items()},
        ),
        "null versions": (
            sorted((key[0], NEVER - row.number) for key, row in rows(store, schema.NULL_VERSIONS).items()),
            sorted(key for key, row in versions.items() if not row.version_id),
        ),
        "the counters": (
            (head.waiting, head.stand_ins, head.waiting_bytes + head.held_bytes),
            (len(visible), len(held[Holder.TRASH]) - len(visible), sum(file.size for file in past.values())),
        ),
        "the usage of the past": (_counted_usage(store), _true_usage(held, [name for name, _ in versions])),
        "the spans of names": (_overlapping(list(files.values())), []),
    }
    for subject, (found, expected) in pairs.items():
        if found != expected:
            return f"{subject}: {found} is not {expected}"
    return ""


def _counted_usage(store: IKeyValueStore) -> Counter[tuple[str, str]]:
    usages = {folder: asdict(row.past) for (folder,), row in rows(store, schema.USAGE).items() if row.past}
    return Counter(
        {(folder, name): count for folder, usage in usages.items() for name, count in usage.items() if count}
    )


def _true_usage(held: dict[Holder, dict[int, FileRecord]], versioned: list[str]) -> Counter[tuple[str, str]]:
    usage = Counter((top_folder(name), "versions") for name in versioned)
    for holder, files in held.items():
        for file in files.values():
            folder = top_folder(file.name)
            if holder is Holder.VERSION:
                usage[folder, "version_bytes"] += file.size
            elif file.past.until:
                kind = "trashed" if holder is Holder.TRASH else "held"
                usage[folder, kind] += 1
                is_unlisted = holder is Holder.TRASH and not file.is_listed
                usage[folder, f"{kind}_bytes"] += 0 if is_unlisted else file.size
    return usage


def _overlapping(files: list[FileRecord]) -> list[str]:
    spans = defaultdict(list)
    for file in files:
        spans[file.name].append((file.since, NEVER if file.state is FileState.LIVE else file.past.until))
    return [name for name, own in spans.items() if any(one[1] > other[0] for one, other in pairwise(sorted(own)))]

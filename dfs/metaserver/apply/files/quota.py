"""The rules for usage and quotas: they count the files and bytes of each top folder, and enforce its limit."""

from dfs.codec.record import evolve
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import CountNames
from dfs.metaserver.tables.folders import NAMES_PER_ENTRY
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import UsageRecord
from dfs.metaserver.tables.schema import ALL_COUNTED, COUNTED, USAGE
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, QuotaExceeded
from dfs.protocol.messages.folders import PastUsage, quota_bytes, top_folder

_NO_PAST = PastUsage()


def check_top(folder: str) -> None:
    """Raises BadRequest unless ``folder`` is a top folder."""
    if folder != top_folder(folder):
        raise BadRequest(f"{quoted(folder)} is not a top folder", hint=f"name {quoted(top_folder(folder + '/'))}")


def usage(state: Transaction, folder: str) -> UsageRecord:
    return state.get(USAGE, folder) or UsageRecord(floor=state.floors.get(folder, state.head.floor))


def put_usage(state: Transaction, folder: str, record: UsageRecord) -> None:
    if record.files or record.quota is not None or record.past:
        state.put(USAGE, folder, record)
    else:
        state.put(USAGE, folder, None)
        state.floors[folder] = record.floor
        state.head.floor = max(state.head.floor, record.floor)


def count_past(state: Transaction, folder: str, **steps: int) -> None:
    """Add to these fields of the folder's PastUsage."""
    record = usage(state, folder)
    past = record.past or _NO_PAST
    past = evolve(past, **{name: getattr(past, name) + step for name, step in steps.items()})
    put_usage(state, folder, evolve(record, past=None if past == _NO_PAST else past))


def has_versions(state: Transaction, folder: str) -> bool:
    """Whether a top folder has noncurrent versions or delete markers."""
    past = usage(state, folder).past
    return past is not None and past.versions > 0


def count(state: Transaction, name: str, files: int, size: int) -> bool:
    """Add to the usage of the name's top folder, if that covers the name yet.  Returns whether a quota applies."""
    if name.encode() > (state.get(COUNTED) or b""):
        return False
    folder = top_folder(name)
    before = usage(state, folder)
    after = UsageRecord(before.files + files, before.bytes + size, before.quota, before.floor, before.past)
    put_usage(state, folder, after)
    return before.quota is not None


def fits(state: Transaction, name: str, size: int) -> bool:
    """Whether the quota of the name's top folder allows ``size`` more bytes."""
    used = usage(state, top_folder(name))
    return used.quota is None or quota_bytes(used.bytes, used.past) + size <= used.quota


def check(state: Transaction, name: str, size: int) -> None:
    """Raises QuotaExceeded unless ``size`` more bytes fit the quota of the name's top folder."""
    if not fits(state, name, size):
        used = usage(state, top_folder(name))
        total = quota_bytes(used.bytes, used.past) + size
        raise QuotaExceeded(
            f"with this file its folder would hold {total:,} bytes, and the quota is {used.quota:,}",
            hint="delete files there, or raise the quota with `dfs quota set`",
        )


def count_names(state: Transaction, command: CountNames) -> Changed:
    """Count the next names in their folders' usage: one step of the migration from releases that kept none.  Names up
    to the stored position are counted as they come and go, and the others when the migration reaches them.
    """
    mark = state.get(COUNTED) or b""
    if mark == ALL_COUNTED:
        return Changed(0)
    names = state.names("", mark.decode(), NAMES_PER_ENTRY)
    state.put(COUNTED, names[-1].encode() if len(names) == NAMES_PER_ENTRY else ALL_COUNTED)
    for name in names:
        file = state.file(state.name(name) or 0)
        assert file is not None
        count(state, name, 1, file.size)
    return Changed(len(names))

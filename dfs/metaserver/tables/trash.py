"""Listings of the trash.  It may hold millions of files, so no order reads more than about a page of it."""

from dfs.kv.interfaces import IKeyValueStore, prefix_end
from dfs.metaserver.tables import clock
from dfs.metaserver.tables.paging import PAGE_BYTES
from dfs.metaserver.tables.queries import ROW_BYTES, check_limit, describe
from dfs.metaserver.tables.reach import Reach
from dfs.metaserver.tables.records import FileState
from dfs.metaserver.tables.schema import FILES, FORMER, WAITING, file_id_of
from dfs.metaserver.tables.visible import within
from dfs.protocol.messages import ListTrash, TrashedFile, TrashOrder, TrashPage
from dfs.protocol.rights.evaluation import Principal

KEY_LENGTH = 16  # bytes of a key of WAITING, behind its letter


def list_trash(store: IKeyValueStore, request: ListTrash, user: Principal) -> TrashPage:
    """A page of the trash, with the listed files that the user reaches.  Raises BadRequest."""
    check_limit(request.limit)
    reach = Reach(store, user)
    rows = _rows(reach.view(), request, user)
    clocks = clock.read(store)
    files: list[TrashedFile] = []
    size = 0
    for key, file_id in rows[: request.limit]:
        file = FILES.get(store, file_id)
        if file and file.state is FileState.TRASHED and file.is_listed:
            if file.name.startswith(request.prefix) and (user.is_unlimited or reach.has_file(file)):
                until = file.past.until
                until_ms = clock.wall_time(clocks, until) if until else 0
                files.append(TrashedFile(describe(file_id, file), file.ends_ms, until, until_ms))
                size += len(file.name.encode()) + ROW_BYTES
        if size > PAGE_BYTES:
            return TrashPage(tuple(files), key[1:])
    return TrashPage(tuple(files), rows[request.limit - 1][0][1:] if len(rows) > request.limit else b"")


def _rows(store: IKeyValueStore, request: ListTrash, user: Principal) -> list[tuple[bytes, int]]:
    """The keys and file ids for a page of the trash, in the requested order.  There is one more than the page takes if
    more follow.
    """
    token = request.token
    limit = request.limit + 1
    if request.order is TrashOrder.BY_NAME:  # its token shows a name, so it reads only what the user may see
        pairs = within(store, user, lambda visible: FORMER.scan(visible, limit, request.prefix, after=token))
        return [(key, FORMER.codec.decode(value).number) for key, value in pairs]
    if request.order is TrashOrder.NEWEST:
        return [(key, file_id_of(key)) for key in _keys_before(store, token, limit)]
    return [(key, file_id_of(key)) for key, _ in WAITING.scan(store, limit, after=token)]


def _keys_before(store: IKeyValueStore, token: bytes, limit: int) -> list[bytes]:
    """The last ``limit`` keys of WAITING before a token, last first.  It bisects, so it needs no backward scan."""
    end = WAITING.letter + token[:KEY_LENGTH] if token else prefix_end(WAITING.letter)
    low = 0
    high = int.from_bytes(token[:KEY_LENGTH].ljust(KEY_LENGTH, b"\0")) if token else 1 << 8 * KEY_LENGTH
    start = low
    while True:  # fewer than `limit` keys lie from `high` on, and too many from `low` on
        pairs = store.scan(WAITING.letter + start.to_bytes(KEY_LENGTH), end, 2 * limit)
        if len(pairs) == 2 * limit:
            low = int.from_bytes(pairs[0][0][1:])
        elif len(pairs) < limit and start:
            high = start
        else:
            return [key for key, _ in reversed(pairs)][:limit]
        start = (low + high) // 2

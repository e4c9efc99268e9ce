"""Works out the commands that erase a damaged deleted or replaced file for good, which `dfs fsck` prints as advice.

Such a file passes from holder to holder: a version, the trash, a window, snapshots (dfs.metaserver.apply.files.past).
It counts as damaged until the last one has let go, so each of them gets its command, in that order.
"""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta

from attrs import evolve, frozen

from dfs.cli.output import count, printable
from dfs.client.api import Client
from dfs.client.errors import FileNotFound
from dfs.health import Advice
from dfs.protocol.messages.folders import Versioning, top_folder
from dfs.protocol.messages.history import Moment, Snapshot
from dfs.protocol.values import Lock

MAX_FILES = 10  # that one run tells the commands for
EPOCH = datetime.fromtimestamp(0, UTC)


@frozen
class Holders:
    """The version, trash, history window and snapshots that keep one deleted file, now or once the earlier ones have
    let go.

    :ivar window_ms: when it lost its name, if that is within the window of its folder.
    :ivar obstacle: why it cannot be erased now, or "".
    """

    name: str
    file_id: int
    version_id: int | None = None
    has_trash: bool = False
    window_ms: int | None = None
    snapshots: tuple[str, ...] = ()
    obstacle: str = ""


async def erasing_lines(client: Client, names: Mapping[int, str], cluster: Sequence[str]) -> list[str]:
    """Return the lines of advice that say how to erase these deleted or replaced files.  Raises DFSError.

    :param names: of the files, by their ids.
    :param cluster: the flags by which the reader's `dfs` finds this cluster.
    """
    chosen = sorted(names)[:MAX_FILES]
    trashed = {each.info.file_id async for each in client.trash() if each.info.file_id in chosen}
    files = [await _holders(client, names[each], each, each in trashed) for each in chosen]
    lines = [f"next: {count(len(names), 'deleted or replaced file')} cannot be read"]
    if todo := steps([each for each in files if not each.obstacle]):
        lines[0] += "; if you can do without, run these in this order"
    for step in todo:
        lines += [f"      {step.text}", *(f"          {line}" for line in step.lines(cluster))]
    lines += [f"      {each.name} (id {each.file_id}) stays: {each.obstacle}" for each in files if each.obstacle]
    if len(names) > len(chosen):
        lines.append("      Then check again for the others.")
    return [*map(printable, lines)]


async def _holders(client: Client, name: str, file_id: int, is_trashed: bool) -> Holders:
    found = Holders(name, file_id, has_trash=is_trashed)
    folder = top_folder(name)
    versions = await client.history.versions(name)
    kept = next((each for each in versions if each.info and each.info.file_id == file_id), None)
    if kept is None or kept.info is None or kept.until is None or kept.until_ms is None:
        return found

    now_ms = (await client.history.moment(folder, partial=True)).wall_ms
    info = await client.folders.info(folder)
    settings = info.settings
    window_ms = info.history.window_ms
    snapshots = await _showing(client, name, file_id, kept.until)

    obstacles = [f"the mirror {each.mirror} keeps it until its next round" for each in snapshots if each.mirror]
    locks = {"its version": kept.info.lock} | {f"the snapshot {each.label}": each.lock for each in snapshots}
    obstacles += [f"{what} is locked" for what, lock in locks.items() if _holds(lock, now_ms)]
    if kept.version_id == 0 and settings.versioning is Versioning.SUSPENDED:  # `null` may be another file by then
        obstacles.append("versioning is suspended, so this version ends when that name is next stored or deleted")
    if kept.version_id is not None:  # an erased version goes to the trash, if there is one
        found = evolve(found, version_id=kept.version_id, has_trash=bool((await client.monitor.overview()).keep_ms))

    is_in_window = bool(window_ms) and now_ms < kept.until_ms + window_ms
    return evolve(
        found,
        window_ms=kept.until_ms if is_in_window else None,
        snapshots=tuple(each.label for each in snapshots),
        obstacle=next(iter(obstacles), ""),
    )


def _holds(lock: Lock | None, now_ms: int) -> bool:
    return lock is not None and (lock.legal_hold or lock.until_ms > now_ms)


async def _showing(client: Client, name: str, file_id: int, until: int) -> list[Snapshot]:
    """Return the snapshots that contain a file which lost its name at the stamp ``until``.  They are the last ones
    before that stamp.
    """
    folder = top_folder(name)
    found = list[Snapshot]()
    for each in reversed([each for each in await client.history.snapshots(folder) if each.stamp < until]):
        try:
            info = await client.at(Moment(folder, each.stamp, each.wall_ms, True, 0)).stat(name)
        except FileNotFound:
            break
        if info.file_id != file_id:
            break
        found.insert(0, each)
    return found


def steps(files: Sequence[Holders]) -> list[Advice]:
    """Return the commands that erase these files, in order, each with a text that says what it erases.  Dropping a
    window also deletes the snapshots that show its files.
    """
    versions = [
        _command(("versions", "--erase", str(each.version_id or "null")), each.name)
        for each in files
        if each.version_id is not None
    ]
    ids = [word for each in files if each.has_trash for word in ("--id", str(each.file_id))]
    todo = [
        Advice("Erase these versions, and no others:", commands=tuple(versions)),
        Advice("Erase these files from the trash, and no others:", commands=(("dfs", "rm", *ids),) if ids else ()),
    ]
    windows = {_folder(each): ms for each in sorted(files, key=_window) if (ms := each.window_ms) is not None}
    for folder, until_ms in windows.items():
        before = (EPOCH + timedelta(milliseconds=until_ms + 1)).isoformat(timespec="milliseconds")
        where = "outside buckets" if folder == "/" else f"in {folder}"
        text = f"Erase ALL that was deleted or replaced {where} before this time, and all its older snapshots:"
        todo.append(Advice(text, commands=(_command(("history", "drop", "--before", before), folder),)))
    snapshots = dict.fromkeys(
        _command(("snapshot", "delete"), _folder(each), label)
        for each in files
        if _folder(each) not in windows  # else it lost its name within the window, or before one that did
        for label in each.snapshots
    )
    todo.append(Advice("Delete these snapshots, and ALL files that only they keep:", commands=tuple(snapshots)))
    return [each for each in todo if each.commands]


def _folder(holders: Holders) -> str:
    return top_folder(holders.name) or "/"


def _window(holders: Holders) -> int:
    return holders.window_ms or 0


def _command(words: Sequence[str], *names: str) -> tuple[str, ...]:
    return "dfs", *words, *["--"] * any(name.startswith("-") for name in names), *names

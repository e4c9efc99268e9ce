"""The rules of removing a folder, and of its versioning and locking."""

from dfs.metaserver.apply.files import names, quota, settings
from dfs.metaserver.apply.files.uploads import named_file
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileNotFound, FolderNotEmpty, Locked, PreconditionFailed
from dfs.protocol.messages import Done, RemoveFolder
from dfs.protocol.messages.folders import Versioning
from dfs.protocol.messages.history import SetLocking, SetVersioning
from dfs.protocol.values import LockMode, check_name


def check_folder(folder: str) -> None:
    check_name(folder)
    if not folder.endswith("/"):
        raise BadRequest(f"the name of a folder ends in /, and {quoted(folder)} does not")


def check_top_folder(folder: str) -> None:
    check_folder(folder)
    quota.check_top(folder)


def has_content(state: Transaction, folder: str) -> bool:
    """
    Whether a folder holds more than its marker.  A file that has the marker's name and holds bytes counts as content.
    """
    return any(name != folder or named_file(state, name)[1].size for name in state.names(folder, "", 2))


def remove(state: Transaction, command: RemoveFolder) -> Done:
    folder = command.folder
    check_folder(folder)
    if quota.has_versions(state, folder) and not command.leaves_versions:
        hint = "`dfs versions FOLDER` lists them, and `dfs expire --versions-after` erases them"
        raise FolderNotEmpty(f"{quoted(folder)} still has versions", hint=hint)
    if not state.names(folder, "", 1):
        if settings.end_if_empty(state, folder):
            return Done()
        raise FileNotFound(f"there is no folder named {quoted(folder)}")
    if has_content(state, folder):
        raise FolderNotEmpty(f"{quoted(folder)} is not empty", hint="`dfs rm --recursive` deletes it with its files")
    names.unlink(state, *named_file(state, folder))
    return Done()


def set_versioning(state: Transaction, command: SetVersioning) -> Done:
    check_top_folder(command.folder)
    if not command.versioning:
        raise BadRequest("versioning can be suspended, but not turned off")
    if command.versioning is Versioning.SUSPENDED and state.folder(command.folder).settings.locking is not None:
        raise Locked(f"{quoted(command.folder)} allows locks, so its versioning cannot be suspended")
    settings.change(state, command.folder, versioning=command.versioning)
    return Done()


def set_locking(state: Transaction, command: SetLocking) -> Done:
    folder = command.folder
    locking = command.locking
    check_top_folder(folder)
    if bool(locking.mode) != bool(locking.default_ms):
        raise BadRequest("a default lock needs both a mode and a duration")
    if locking.mode is LockMode.COMPLIANCE and locking.default_ms > locking.longest_ms:
        longest = f"{locking.longest_ms / 86_400_000:.10g} days"
        raise BadRequest(f"a lock in compliance mode lasts at most {longest} here; see `dfs lock enable --longest`")
    if state.folder(folder).settings.versioning is not Versioning.ENABLED:
        raise PreconditionFailed(f"locks need versions, and {quoted(folder)} has none", hint="enable versioning first")
    settings.change(state, folder, locking=locking)
    return Done()

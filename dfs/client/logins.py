"""Finds the login that a client uses, and saves logins in the user's configuration folder.  Everything here blocks.

A login that is given, or DFS_LOGIN, is taken as it is.  Without one the client asks the cluster for its id first, and
takes what :func:`find` finds: so any address or name of a metadata server leads to the same login.
"""

import os
import tempfile
from collections.abc import Collection
from contextlib import suppress

from attrs import evolve
from twisted.internet.abstract import isIPAddress

from dfs.client.errors import LocalFileError
from dfs.codec.text import NotText, text_of
from dfs.protocol.messages import Status
from dfs.protocol.security.logins import Login as Login
from dfs.runtime.disk_names import disk_of
from dfs.runtime.errors import SettingError
from dfs.runtime.local_cluster import DEFAULT_FOLDER

ADMIN_FILE = "admin.login"
"""In the folder of a local cluster."""

MAX_LENGTH = 16 << 10


def given(login: Login | str | None = None) -> Login | None:
    """
    Resolve ``login``, or else DFS_LOGIN.  Either may be the text of a login, or the path of a file that holds it.
    Raises SettingError.
    """
    if isinstance(login, Login):
        return login
    text = login or os.environ.get("DFS_LOGIN", "")
    source = "login" if login else "DFS_LOGIN"
    if not text:
        return None
    try:
        return (read(text) if os.path.isfile(text) else None) or Login.parse(text)
    except SettingError:
        raise
    except ValueError as error:
        raise SettingError(f"{source}: {error}, or the path of a readable file that has it") from None


def find(cluster: bytes, addresses: Collection[str], folder: str = DEFAULT_FOLDER) -> Login | None:
    """Find the saved login for a cluster, or else the admin's login in the cluster's ``folder``.  Raises SettingError.

    Failing that, it returns a login that was saved for one of these addresses.  That one will be refused, which is
    intended: an impostor at a known address cannot make the client go on without a login.
    """
    for path in (path_of(cluster), os.path.join(folder, ADMIN_FILE)):
        if (login := read(path)) is not None and login.cluster == cluster:
            return login
    return saved_for(addresses)


def saved_for(addresses: Collection[str]) -> Login | None:
    """The login that was saved last for one of these addresses."""
    found = _saved_for(addresses)
    return found[max(found, key=os.path.getmtime)] if found else None


def forget(addresses: Collection[str]) -> list[str]:
    """Delete the logins that were saved for these addresses, and return the names of their users."""
    found = _saved_for(addresses)
    for path in found:
        os.unlink(path)
    return sorted({login.user for login in found.values()})


def _saved_for(addresses: Collection[str]) -> dict[str, Login]:
    found = saved() if addresses else {}
    return {path: login for path, login in found.items() if not set(login.meta).isdisjoint(addresses)}


def saved() -> dict[str, Login]:
    """All saved logins of this user, by the paths of their files."""
    names = sorted(os.listdir(_folder())) if os.access(_folder(), os.R_OK) else []
    found = {}
    for path in (os.path.join(_folder(), name) for name in names if name.endswith(".login")):
        with suppress(SettingError):  # a damaged file is reported to whoever uses its cluster, and stops no other
            if login := read(path):
                found[path] = login
    return found


def default() -> Login | None:
    """The login of the last `dfs login`.  Its cluster is used when no other is named.  Raises SettingError."""
    return read(os.path.join(_folder(), "default"))


def addresses_of(login: Login | None) -> list[str]:
    return [] if login is None else list(login.meta)


def make_default(login: Login) -> None:
    """Save a login, and point the link ``default`` at it.  Raises OSError."""
    write(login)
    link = os.path.join(_folder(), "default")
    if os.path.lexists(link):
        os.unlink(link)
    os.symlink(os.path.basename(path_of(login.cluster)), link)


def follow(status: Status) -> None:
    """Update the addresses in the cluster's saved login, because the members of `dfs serve` move by themselves.

    Host names stay.  A login that names none of the members' addresses stays as it is: it may hold the ends of tunnels.
    If it cannot be written, its former addresses still serve.
    """
    members = tuple(member.address for member in status.members if member.address and disk_of(member.name))
    with suppress(LocalFileError, SettingError, OSError):
        login = read(path := path_of(status.cluster_id)) if status.leader else None
        if login and not set(members).isdisjoint(login.meta) and os.stat(path).st_uid == os.geteuid():  # not with sudo
            meta = tuple(dict.fromkeys((*members, *filter(_is_name, login.meta))))
            if set(meta) != set(login.meta):
                write(evolve(login, meta=meta))


def _is_name(address: str) -> bool:
    return not (address.startswith("[") or isIPAddress(address.rpartition(":")[0]))


def path_of(cluster: bytes) -> str:
    """Where the login for a cluster is saved."""
    return os.path.join(_folder(), f"{cluster.hex()}.login")


def _folder() -> str:
    home = os.environ.get("XDG_CONFIG_HOME") or os.path.join(os.path.expanduser("~"), ".config")
    return os.path.join(home, "dfs", "logins")


def read(path: str) -> Login | None:
    """Read a login file.  Returns None if it is missing or permission is denied.  Raises SettingError."""
    try:
        with open(path, "rb") as file:
            return Login.parse(text_of(file.read(MAX_LENGTH), has_notes=True))
    except FileNotFoundError, NotADirectoryError, PermissionError:
        return None
    except OSError as error:
        raise SettingError(f"cannot read {path}: {error.strerror}") from error
    except NotText as error:
        raise SettingError(f"cannot read {path}: {error}") from None
    except ValueError:
        raise SettingError(f"{path} holds no login: delete it, and run `dfs login` again") from None


def write(login: Login, path: str = "") -> None:
    """Save a login atomically, readable only by its owner, by default where :func:`find` looks.  Raises
    LocalFileError."""
    path = path or path_of(login.cluster)
    try:
        os.makedirs(os.path.dirname(path), mode=0o700, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=os.path.dirname(path)) as folder:
            with tempfile.NamedTemporaryFile("w", dir=folder, delete=False) as file:
                print(login.line(), file=file, flush=True)
                os.fsync(file.fileno())
            os.replace(file.name, path)
    except OSError as error:
        hint = "set XDG_CONFIG_HOME to a folder of yours, or give the login in DFS_LOGIN"
        raise LocalFileError(f"cannot save the login in {path}: {error.strerror}", hint) from error

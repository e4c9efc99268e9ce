"""Works out which cluster a command means, with which login and settings, and opens a client for it."""

import argparse
import fcntl
import json
import os
import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from dfs.cli.errors import CommandFailed
from dfs.codec.text import NotText, text_of
from dfs.runtime import local_cluster
from dfs.runtime.disk_names import DISK_FILE
from dfs.runtime.errors import SettingError
from dfs.runtime.options import DISK_KEY_FILE, META, SHARED
from dfs.runtime.settings import Setting, Settings, resolve
lazy from dfs.client import logins
lazy from dfs.client.api import Client, ClientOptions, connect
lazy from dfs.client.errors import LocalFileError, Unavailable
lazy from dfs.client.logins import Login
lazy from dfs.disk.errors import DiskError
lazy from dfs.disk.keys import DiskKeys, WrongKey
lazy from dfs.disk.real import RealDisk
lazy from dfs.protocol.security import sealing
lazy from dfs.protocol.security.logins import FIRST_USER_KEY, admin_login
lazy from dfs.runtime.interfaces import Runtime
lazy from dfs.runtime.options import PATIENCE, READ_FROM, SHORT_CIRCUIT

LOCK_FILE = "starting.lock"
MAX_OTHER_CLUSTERS = 3


def flag(options: argparse.Namespace, setting: Setting[Any]) -> str | None:
    """The text of a setting's flag, if it was given."""
    value = getattr(options, setting.key, None)
    return None if value is None else str(value)


def settings_of(options: argparse.Namespace) -> Settings:
    """Resolve the command's settings: flags go before DFS_* variables, these before ``--config``, and that before the
    defaults.  Raises SettingError.
    """
    text = ""
    if options.config:
        try:
            with open(options.config, "rb") as file:
                text = text_of(file.read(), has_notes=True)
        except NotText as error:
            raise SettingError(f"cannot read {options.config}: {error}") from None
        except OSError as error:
            raise CommandFailed(f"cannot read {options.config}: {error.strerror}") from error
    flags = {setting.name: flag(options, setting) for setting in SHARED}
    return resolve(SHARED, flags, os.environ, text, options.config or "")


def given_settings(settings: Settings) -> dict[str, str]:
    """The settings that the user chose, as environment variables."""
    origins = {setting.name: settings.origin(setting) for setting in SHARED if setting is not META}
    given = {name: origin.text for name, origin in origins.items() if not origin.place.endswith("(default)")}
    return given | ({DISK_KEY_FILE.name: os.path.abspath(settings[DISK_KEY_FILE])} if settings[DISK_KEY_FILE] else {})


def open_client(addresses: list[str], settings: Settings, runtime: Runtime, login: Login | None = None) -> Client:
    """Open a client for these metadata servers, with the settings of the command."""
    options = ClientOptions(
        patience=settings[PATIENCE],
        any_member=settings[READ_FROM] == "any",
        short_circuit=settings[SHORT_CIRCUIT] == "on",
        login=login,
    )
    return connect(addresses, runtime.reactor, runtime=runtime, options=options)


def folder_login(options: argparse.Namespace, addresses: list[str]) -> Login | None:
    """Return the login in DFS_LOGIN, or else that for the local cluster if it is the one meant.  With None the client
    looks for a saved one.
    """
    if (given := logins.given()) is not None:
        return given
    folder = cluster_folder(options)
    admin = logins.read(os.path.join(folder, logins.ADMIN_FILE))
    if admin is None and options.dir and is_served_disk(folder):
        return _sealed_disk_login(folder, addresses)
    if admin is None or (set(admin.meta).isdisjoint(addresses) and (options.meta or not options.dir)):
        return None
    return logins.find(admin.cluster, (), folder)


def _sealed_disk_login(folder: str, addresses: list[str]) -> Login | None:
    """Derive admin's login for an encrypted disk, which holds none, with the disk key.  None if a login is saved or no
    disk key is set.
    """
    if logins.saved_for(addresses) is not None or not os.environ.get(DISK_KEY_FILE.name):
        return None
    return key_login(os.path.join(folder, local_cluster.KEY_FILE))


def disk_keys(path: str) -> DiskKeys | None:
    """Read the disk key file at ``path``, or return None if the path is empty.  Raises CommandFailed."""
    try:
        return DiskKeys.read(RealDisk(), os.path.abspath(path)) if path else None
    except WrongKey as error:
        raise CommandFailed(str(error), "", 2) from error


def _read_key(path: str) -> bytes:
    """Read a cluster's key file, and open it with DFS_DISK_KEY_FILE if it is sealed.  Raises CommandFailed, DiskError,
    Forbidden.
    """
    named = os.environ.get(DISK_KEY_FILE.name, "") if sealing.sealed_content(path) else None
    if named == "":
        raise CommandFailed(f"{path} is encrypted", f"set {DISK_KEY_FILE.name} to the file with the disk key", 2)
    try:
        return sealing.read_key(path, disk_keys(named or ""))
    except WrongKey as error:
        raise CommandFailed(str(error), "", 2) from error


def cluster_key(options: argparse.Namespace) -> tuple[str, bytes]:
    """Read the cluster key from --key-file, DFS_KEY_FILE or the local cluster.  Returns its path and its content.
    Raises CommandFailed, Forbidden.
    """
    named = options.key_file or os.environ.get("DFS_KEY_FILE")
    path = named or os.path.join(cluster_folder(options), local_cluster.KEY_FILE)
    try:
        return os.path.realpath(path), _read_key(path)
    except DiskError as error:
        raise CommandFailed(f"cannot read the cluster's key: {error}", "name it with --key-file", 2) from error


def key_login(key_file: str) -> Login:
    """Derive admin's login from the cluster's key file.  Raises CommandFailed, Forbidden."""
    try:
        return admin_login(_read_key(os.path.abspath(key_file)))
    except DiskError as error:
        raise CommandFailed(
            f"cannot read {error}", "give the key file of a server, and run the command as its owner"
        ) from error


def save_admin(login: Login) -> None:
    """Save admin's login where this user's commands and programs find it, unless the user has logged in to that cluster
    with another key.  If the home folder cannot be written, only a warning is printed.
    """
    saved = logins.read(logins.path_of(login.cluster))
    try:
        if saved is None or saved.key < FIRST_USER_KEY:
            logins.write(login)
    except LocalFileError as error:
        print(f"dfs: {error.message}; {error.hint}", file=sys.stderr)


def cluster_folder(options: argparse.Namespace) -> str:
    """The local cluster's folder, absolute."""
    return os.path.abspath(options.dir or local_cluster.DEFAULT_FOLDER)


def read_cluster_file(folder: str) -> dict[str, Any] | None:
    """Read the cluster.toml in a folder; None if there is none."""
    try:
        return local_cluster.read_cluster_file(folder)
    except SettingError as error:
        raise CommandFailed(str(error), "restore the file, or start a new cluster in another --dir") from error


def meta_addresses(
    options: argparse.Namespace, settings: Settings, meta: Setting[Any], login: Login | None = None
) -> list[str]:
    """Return the addresses of the metadata servers: --meta or DFS_META, else those of this login or DFS_LOGIN, of the
    local cluster, or of the last `dfs login`.

    Raises CommandFailed: none is named, or it is stopped.
    """
    named = [str(address) for address in settings[meta]] or logins.addresses_of(logins.given(login))
    is_only_dir_given = options.dir and flag(options, meta) is None  # then --dir goes before the environment
    if named and not is_only_dir_given:
        return named

    folder = cluster_folder(options)
    if options.dir and is_served_disk(folder):
        return disk_addresses(folder)
    document = read_cluster_file(folder)
    if document is None and options.dir:
        raise no_cluster(folder, 2)
    if document is None and (last := logins.addresses_of(logins.default())):
        return last
    if document is None:
        raise CommandFailed(
            "no cluster is named",
            "start one with `dfs serve ./data`; for one that runs elsewhere, run `dfs login`, give --meta "
            f"host:port[,...] or set DFS_META (looked in {folder})",
            2,
        )

    addresses = local_cluster.meta_addresses(folder, document)
    if not options.needs_cluster:
        return addresses
    is_nobody_listening = all(local_cluster.is_free(int(each.rpartition(":")[2])) for each in addresses)
    if is_nobody_listening and not is_starting(folder):
        where = [] if folder == os.path.abspath(local_cluster.DEFAULT_FOLDER) else ["--dir", folder]
        start = shlex.join(["dfs", "cluster", "up", *where])
        raise CommandFailed(f"the cluster in {folder} is stopped", f"start it with `{start}`", 5)
    return addresses


@contextmanager
def naming_other_clusters(addresses: list[str]) -> Iterator[None]:
    """If the default cluster is at these addresses and does not answer, name the user's others in the error's hint."""
    try:
        yield
    except Unavailable as error:
        is_default = False
        with suppress(SettingError):  # then the addresses come from elsewhere
            is_default = logins.addresses_of(logins.default()) == addresses
        others = [login.meta for login in logins.saved().values() if not set(login.meta) <= set(addresses)]
        if is_default and others:
            flags = " or ".join(f"`--meta {shlex.quote(','.join(each))}`" for each in others[:MAX_OTHER_CLUSTERS])
            advice = f"If you meant another cluster that you have a login for, add {flags}"
            error.hint = ". ".join(filter(None, (error.hint.removesuffix("."), advice)))
        raise


def is_served_disk(folder: str) -> bool:
    """Whether the folder is a disk of `dfs serve`."""
    return os.path.exists(os.path.join(folder, DISK_FILE))


def disk_addresses(folder: str) -> list[str]:
    """The metadata servers of the cluster that a disk of `dfs serve` belongs to. Raises CommandFailed."""
    path = os.path.join(folder, logins.ADMIN_FILE)
    if (admin := logins.read(path)) is not None:
        return list(admin.meta)
    if not os.path.exists(os.path.join(folder, local_cluster.KEY_FILE)):
        raise CommandFailed(f"{folder} is no longer part of a cluster", "name another disk", 2)
    with suppress(OSError, ValueError, KeyError), open(os.path.join(folder, DISK_FILE), "rb") as file:
        return list(json.load(file)["notes"]["members"].values())  # an encrypted disk has no login
    raise CommandFailed(f"{folder} belongs to another user", "use sudo, or run `dfs login` and leave out --dir", 7)


def no_cluster(folder: str, exit_code: int) -> CommandFailed:
    """Return the error for a folder that holds no local cluster, with a hint on what was probably meant."""
    if is_served_disk(folder):
        return CommandFailed(f"{folder} is a disk of `dfs serve`", "`dfs cluster` does not work on those", exit_code)
    below = os.path.join(folder, local_cluster.DEFAULT_FOLDER)
    if os.path.exists(os.path.join(below, local_cluster.CLUSTER_FILE)):
        hint = f"did you mean --dir {shlex.quote(below)}?"
    elif folder == os.path.abspath(local_cluster.DEFAULT_FOLDER):
        hint = "`dfs status` shows a cluster of `dfs serve`; else check --dir, or make one with `dfs cluster up`"
    else:  # it may be the mount point of a disk, where a start would make a second cluster
        hint = "check --dir; if it names a disk of `dfs serve`, mount that disk or name another one"
    return CommandFailed(f"there is no cluster in {folder}", hint, exit_code)


def is_starting(folder: str) -> bool:
    """Whether `dfs cluster up` or `restart` is starting servers in this folder now."""
    try:
        with open(os.path.join(folder, LOCK_FILE), "rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except FileNotFoundError:
        return False
    except OSError:
        return True
    return False

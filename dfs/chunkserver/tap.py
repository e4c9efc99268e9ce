"""``twistd dfs-chunk``: options, the checks before the start, the service.

What can be checked before twistd goes to the background is checked here, so that a refused
start prints one message and exits 1 with and without ``-n``: settings, key, folder and its
lock, port.  The service checks again when it starts.
"""

import os
import sys
from collections.abc import Callable
from typing import Any, NoReturn

from twisted.application.service import IService

from dfs.chunkserver.config import TABLE, ChunkServerConfig
from dfs.chunkserver.errors import RefusedStart
from dfs.chunkserver.files.encryption import folder_key
from dfs.chunkserver.files.identity import open_folder
from dfs.chunkserver.server import ChunkServer
from dfs.disk.direct import DirectDisk
from dfs.disk.errors import DiskError
from dfs.disk.file_systems import warn_of_file_system
from dfs.disk.interfaces import IDisk
from dfs.disk.keys import WARNING, DiskKeys, WrongKey
from dfs.disk.overlay import OverlayDisk
from dfs.disk.real import OpenFiles, RealDisk
from dfs.protocol.connecting.floor import check_upgrade
from dfs.protocol.errors import DFSError
from dfs.protocol.security.keys import read_key_file
from dfs.protocol.values import cluster_id_of
from dfs.runtime.address import parse_address
from dfs.runtime.clock import install_monotonic
from dfs.runtime.daemon import (
    DaemonOptions,
    check_node_name,
    check_rack,
    end_process,
    outlast_hangup,
    setting_flags,
    spare_garbage_collector,
)
from dfs.runtime.errors import SettingError
from dfs.runtime.interfaces import Runtime
from dfs.runtime.listening import check_port_free, everywhere
from dfs.runtime.memory import keep_freed_memory, release_when_idle, wipe_freed_memory
from dfs.runtime.options import (
    DISK_KEY_FILE,
    META,
)
from dfs.runtime.owners import warn_of_key_on_disk, warn_of_open_key
from dfs.runtime.real import serving_runtime
from dfs.runtime.settings import Settings, values_for


class Options(DaemonOptions):
    """The command line of ``twistd dfs-chunk``."""

    program = "dfs-chunk"
    synopsis = "[options]"
    longdesc = "A chunk server: stores replicas of chunks in one folder and serves them."
    optParameters = [
        ["data", None, None, "Folder for the replicas; created if it is missing."],
        ["listen", None, None, "Where to listen, as in tcp:7100:interface=127.0.0.1; default: the advertised port."],
        ["advertise", None, None, "host:port at which others reach this server."],
        ["node-id", None, None, "This server's name, such as chunk-1. It is stored in the data folder."],
        ["rack", None, "", "Rack of this server, for placement."],
        ["key-file", None, None, "The cluster key; default: DFS_KEY_FILE, or cluster.key beside the data folder."],
        ["config", None, None, "TOML file of settings."],
        *setting_flags(TABLE),
    ]
    optFlags = [["read-only", None, "Only for `dfs serve --read-only`: keep all writes in memory."]]

    def check(self, settings: Settings) -> None:
        self.required("data", "advertise", "node-id")
        try:
            self.config = config_of(self, settings, os.environ.get("DFS_KEY_FILE"), RealDisk())
            if not self["read-only"]:
                self.check_user(self.config.data, "identity")
            elif self.parent is not None:  # in a real cluster it would acknowledge writes that it does not store
                raise SettingError("--read-only is for `dfs serve` only; use `dfs serve --read-only DISK...`")
        except (RefusedStart, WrongKey, DFSError, DiskError) as error:
            refuse(str(error))
        config = self.config
        if self.parent is not None:  # `dfs serve` warns by itself
            warn_of_file_system(config.data)
        if self.parent is not None and os.path.exists(f"{config.data}/identity"):  # `dfs serve` checks by itself
            check_upgrade(RealDisk(), [config.data], cluster_id_of(config.key), config.meta)

    def try_start(self) -> None:
        try:
            self.is_new = check_start(self.config, OverlayDisk(RealDisk()) if self["read-only"] else RealDisk())
        except (RefusedStart, SettingError) as error:
            refuse(str(error))


def refuse(message: str) -> NoReturn:
    """End the process with this message on stderr and exit code 1."""
    raise SystemExit(f"dfs-chunk: {message}")


def config_of(options: Any, settings: Settings, key_file: str | None, disk: IDisk) -> ChunkServerConfig:
    """
    Build the chunk server's configuration.  ``key_file`` is DFS_KEY_FILE.  Raises SettingError, RefusedStart, WrongKey,
    DFSError, DiskError.
    """
    name = check_node_name(options["node-id"])
    data = os.path.abspath(options["data"])
    meta = tuple(str(address) for address in settings[META])
    if not meta:
        raise SettingError("no metadata servers are named: give --meta host:port,... or set DFS_META")
    advertise = str(parse_address(options["advertise"]))
    beside = os.path.join(os.path.dirname(data), "cluster.key")
    key_file = os.path.abspath(options["key-file"] or key_file or beside)
    key = read_key_file(disk, key_file)
    warn_of_open_key(key_file)
    disk_keys = None
    if settings[DISK_KEY_FILE]:
        disk_keys = DiskKeys.read(disk, os.path.abspath(settings[DISK_KEY_FILE]))
        warn_of_open_key(disk_keys.path, "the disk key")
        warn_of_key_on_disk(disk_keys.path, data)
        warn_of_key_on_disk(key_file, data)
    return ChunkServerConfig(
        node=name,
        data=data,
        listen=options["listen"] or everywhere(parse_address(advertise)),
        advertise=advertise,
        meta=meta,
        key=key,
        disk_keys=disk_keys,
        is_read_only=bool(options.get("read-only")),
        rack=check_rack(options["rack"] or ""),
        **values_for(ChunkServerConfig, settings),
    )


def check_start(config: ChunkServerConfig, disk: IDisk) -> bool:
    """Check that the folder, its lock, the disk key and the port can be used, and release them again.  Returns whether
    the folder is new.  Raises RefusedStart, SettingError.
    """
    folder = open_folder(disk, config.data, config.node, cluster_id_of(config.key))
    folder.lock.release()
    if folder.identity is not None:
        folder_key(config.data, folder.identity, config.disk_keys)
    check_port_free(config.listen)
    return folder.identity is None


def makeService(options: Options) -> IService:
    """Check that the chunk server can start, and build its service for twistd."""
    from twisted.internet import reactor  # noqa: PLC0415 - importing it installs the reactor

    install_monotonic(reactor)
    spare_garbage_collector(reactor)
    outlast_hangup(reactor)
    options.try_start()
    keys = options.config.disk_keys
    is_in_background = options.parent is not None and not options.parent["nodaemon"]
    if options.is_new and keys is not None and is_in_background:  # there nobody sees the same warning in the log
        print(f"dfs-chunk: {WARNING.format(path=keys.path)}", file=sys.__stderr__)

    def fatal(message: str) -> None:
        """Print why the server cannot start or go on, then stop cleanly with exit code 1."""
        print(f"dfs-chunk: {message}", file=sys.__stderr__)
        end_process(reactor)

    return build(options, serving_runtime(reactor), fatal)


def build(options: Options, runtime: Runtime, end: Callable[[str], None], files: OpenFiles | None = None) -> IService:
    """Build the chunk server's service, for twistd and for `dfs serve`.  It calls ``end`` with a message if it cannot
    go on.
    """
    keep_freed_memory()
    release_when_idle(runtime.reactor)
    if options.config.disk_keys is not None:
        wipe_freed_memory()
    config = options.config
    disk = DirectDisk(files) if config.direct_writes and config.durable else RealDisk(files)
    server = ChunkServer(config, runtime, disk, end)
    server.ready.addErrback(lambda failure: None)  # type: ignore[unused-awaitable]  # ``end`` is told why
    return server

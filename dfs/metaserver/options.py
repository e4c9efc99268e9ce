"""Command line of ``twistd dfs-meta``, and the checks made before the process forks."""

import os

from attrs import evolve
from twisted.logger import Logger

from dfs.codec.record import record
from dfs.disk.errors import DiskError
from dfs.disk.file_systems import warn_of_file_system
from dfs.disk.interfaces import IDisk
from dfs.disk.real import RealDisk
from dfs.disk.watermarks import watermarks_of
from dfs.metaserver.config import MetaConfig
from dfs.metaserver.startup import check_folder
from dfs.protocol.connecting.floor import check_upgrade
from dfs.protocol.errors import DFSError
from dfs.protocol.security.keys import read_key_file
from dfs.runtime.address import NO_PORT, parse_address
from dfs.runtime.daemon import DaemonOptions, check_node_name, check_rack, setting_flags
from dfs.runtime.errors import SettingError
from dfs.runtime.listening import check_port_free, everywhere
from dfs.runtime.options import (
    DEAD_AFTER,
    HEARTBEAT_INTERVAL,
    LOG_FORMAT,
    PROTECT,
    READ_GRACE,
    SUSPECT_AFTER,
    TRASH,
    WRITE_QUORUM,
)
from dfs.runtime.owners import warn_of_open_key
from dfs.runtime.settings import Settings, settings_of, values_for

MEMBERS = (1, 3, 5)
SETTINGS = (*settings_of(MetaConfig), TRASH, PROTECT, LOG_FORMAT)

_log = Logger()


@record
class Times:
    """The timeouts of the failure detector, in seconds: between heartbeats, and of silence until a chunk server is
    suspect and dead.
    """

    heartbeat: float
    suspect: float
    dead: float

    def effective(self) -> Times:
        """These times, adjusted to fit each other, so that it is enough to set one.  Suspect comes before dead, and at
        least two heartbeats are due before a server is suspect, and three before it is dead.
        """
        suspect = self.suspect if self.suspect < self.dead else self.dead / 2
        return evolve(self, heartbeat=min(self.heartbeat, suspect / 2, self.dead / 3), suspect=suspect)


class Options(DaemonOptions):
    """The command-line options of a metadata server.  After parsing, ``self["meta_config"]`` is the MetaConfig."""

    program = "dfs-meta"
    synopsis = "[options]"
    longdesc = "A metadata server. A group of 1, 3 or 5 keeps the file names and the locations of chunks, using Raft."
    optParameters = [
        ["data", "d", None, "Folder for this server's log and tables; created if it is missing."],
        ["listen", "l", None, "Where to listen, as in tcp:7000:interface=127.0.0.1; default: the advertised port."],
        ["advertise", "a", None, "host:port at which others reach this server; default: its address in --peers."],
        ["node-id", "n", None, "This server's name. Without --join it must be one of --peers."],
        ["peers", "p", None, "The cluster's first metadata servers, including this one: meta-1=host:port,..."],
        ["site", None, "", "Only for a witness of `dfs serve`: its --site."],
        ["key-file", "k", None, "The cluster's key (dfs init makes one)."],
        ["config", "c", None, "A TOML file with settings."],
        *setting_flags(SETTINGS),
    ]

    optFlags = [
        ["join", "j", "Join a running cluster: wait for `dfs meta add`, and give its current members as --peers. "
         "The flag has no effect if the folder already belongs to a member."],
        ["invitations", None, "Give the cluster's key to machines that an admin invites; `dfs serve` sets this."],
        ["read-only", None, "Only for `dfs serve --read-only`: the folder is a copy that is thrown away afterwards."],
    ]  # fmt: skip

    def check(self, settings: Settings) -> None:
        config = self.meta_config(settings, RealDisk())
        self.check_user(config.folder, "raft/identity")
        warn_of_open_key(self["key-file"])
        if self.parent is not None:  # `dfs serve` warns by itself
            warn_of_file_system(config.folder)
        if self.parent is not None and os.path.exists(f"{config.folder}/raft/identity"):  # `dfs serve` checks by itself
            others = [address for name, address in config.peers.items() if name != config.node]
            check_upgrade(RealDisk(), [config.folder], config.cluster_id, others)
        check_folder(config, RealDisk())
        check_port_free(config.listen)
        self["meta_config"] = config

    def meta_config(self, settings: Settings, disk: IDisk) -> MetaConfig:
        """Build the MetaConfig from the options and settings.  Raises SettingError."""
        data, node, peers_text, key_file = self.required("data", "node-id", "peers", "key-file")
        join = bool(self["join"])
        peers = parse_peers(peers_text, founding=not join)
        advertise = self["advertise"] or peers.get(check_node_name(node), "")
        if node not in peers and not join:
            raise SettingError(f"--node-id {node} is not among --peers ({', '.join(peers)})")
        if not advertise:
            raise SettingError(f"--advertise is needed: give the host:port at which the others reach {node}")
        if str(parse_address(advertise)) != peers.get(node, advertise):
            raise SettingError(f"--advertise {advertise} is not the address of {node} in --peers, {peers[node]}")

        asked = Times(settings[HEARTBEAT_INTERVAL], settings[SUSPECT_AFTER], settings[DEAD_AFTER])
        times = asked.effective()
        if times != asked:
            _log.info(
                "because {dead} is {after:g} s, a server reports every {beat:g} s and is suspect after {suspect:g} s",
                dead=DEAD_AFTER.name,
                after=times.dead,
                beat=times.heartbeat,
                suspect=times.suspect,
            )

        config = MetaConfig(
            node=node,
            peers=peers,
            join=join,
            invitations=bool(self["invitations"]),
            is_backed_up=bool(self["invitations"]),  # by `dfs serve`
            lowers_quorum=bool(self["invitations"]) and settings.chosen(WRITE_QUORUM) is None,  # under `dfs serve`
            advertise=str(parse_address(advertise)),
            site=check_rack(self["site"]),
            listen=self["listen"] or everywhere(parse_address(advertise)),
            folder=os.path.abspath(data),
            cluster_key=read_key(disk, os.path.abspath(key_file)),
            keep_deleted=max(settings[READ_GRACE], settings[TRASH]),
            protect=settings[PROTECT] == "on",
            **values_for(MetaConfig, settings),
        )
        if self["read-only"]:
            if self.parent is not None:  # by hand it would be given a real member's folder, which it changes
                raise SettingError("--read-only is for `dfs serve` only; use `dfs serve --read-only DISK...`")
            least = watermarks_of(0)  # so that it holds no large reserve in the temporary folder
            config = evolve(config, is_read_only=True, scrub_period=0.0, marks=lambda total, tables: least)
        return evolve(config, heartbeat_interval=times.heartbeat, suspect_after=times.suspect)


def parse_peers(text: str, founding: bool = True) -> dict[str, str]:
    """Parse ``name=host:port,...`` into addresses by name.  With ``founding`` these must be all members.  Raises
    SettingError.
    """
    peers: dict[str, str] = {}
    for part in filter(None, (part.strip() for part in text.split(","))):
        name, equals, address = part.partition("=")
        if not equals:
            raise SettingError(f"--peers: {part!r} is not name=host:port")
        if check_node_name(name) in peers:
            raise SettingError(f"--peers: {name} is named twice")
        peers[name] = str(parse_address(address))
    if not peers:
        raise SettingError("--peers names no server")
    if founding and len(peers) not in MEMBERS:
        raise SettingError(f"--peers: a cluster is founded with 1, 3 or 5 metadata servers, not {len(peers)}")
    reachable = [address for address in peers.values() if parse_address(address).port != NO_PORT]
    if len(set(reachable)) < len(reachable):
        raise SettingError("--peers: two members have the same address")
    return peers


def read_key(disk: IDisk, path: str) -> bytes:
    """Read the cluster's key from its file.  Raises SettingError."""
    try:
        return read_key_file(disk, path)
    except DFSError as error:
        raise SettingError(f"{error.message}; {error.hint}") from None
    except DiskError as error:
        raise SettingError(f"--key-file: {error}") from None

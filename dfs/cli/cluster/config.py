"""cluster.toml: which nodes there are, where they listen, what environment they were given.

::

    cluster_id = "32 hex digits"
    founders = "meta-1=127.0.0.1:41234,..."     once the membership was changed
    retired = ["meta-2"]                        names of members that were removed
    gateway = "127.0.0.1:21900"                 S3 and the web console, once they were started
    [environment]
    DFS_DEAD_AFTER = "5"
    [[node]]
    name = "meta-1"
    kind = "meta"
    address = "127.0.0.1:41234"
    dir = "/absolute/path/dfs-cluster/meta-1"   where `up` found it; for scripts
    joined = true                               a metadata server that was added later

The cluster key lies beside it in ``cluster.key`` and admin's login in ``admin.login``, readable by their owner only.
"""

import errno
import os
import socket
from collections import deque
from collections.abc import Container, Mapping
from random import Random

from attrs import frozen

from dfs.cli.connect import no_cluster, read_cluster_file
from dfs.cli.errors import CommandFailed
from dfs.client import logins
from dfs.runtime.local_cluster import CLUSTER_FILE, KEY_FILE, check_own, gateway_url, is_free

KEPT_ENVIRONMENT = "DFS_"
FIRST_PORT = 20_000
LAST_PORT = 32_000
MAX_PROBES = 10_000
MAX_CLAIMS = 256  # each takes a file descriptor
NOT_KEPT = (
    *("DFS_META", "DFS_STATE", "DFS_DEBUG", "DFS_PATIENCE", "DFS_LOGIN"),  # the client's own
    *("DFS_ACCESS_KEY", "DFS_SECRET_KEY", "DFS_SECRET_KEY_FILE", "DFS_BUCKETS"),  # see dfs.cli.first_key
)


@frozen
class Node:
    """One node of a local cluster.  ``kind`` is meta, chunk or gateway; ``folder`` holds data, log and pid file;
    ``joined``: a metadata server that was added to the cluster later; ``rack``: a chunk server's label."""

    name: str
    kind: str
    address: str
    folder: str
    joined: bool = False
    rack: str = ""

    @property
    def port(self) -> int:
        return int(self.address.rpartition(":")[2])

    @property
    def data(self) -> str:
        return os.path.join(self.folder, "data")

    @property
    def log(self) -> str:
        return os.path.join(self.folder, "node.log")

    @property
    def pid_file(self) -> str:
        return os.path.join(self.folder, "node.pid")


@frozen
class Layout:
    """A local cluster as cluster.toml has it."""

    folder: str
    cluster_id: str
    environment: dict[str, str]
    nodes: tuple[Node, ...]
    founders: str = ""
    retired: tuple[str, ...] = ()
    gateway: str = ""

    @property
    def processes(self) -> tuple[Node, ...]:
        """The nodes, and the gateway where there is one."""
        gateway = Node("gateway", "gateway", self.gateway, os.path.join(self.folder, "gateway"))
        return (*self.nodes, gateway) if self.gateway else self.nodes

    @property
    def ports(self) -> set[int]:
        """The ports of all the cluster's processes, whether they run or not."""
        return {node.port for node in self.processes}

    @property
    def url(self) -> str:
        """The gateway's URL, for clients on this machine."""
        return gateway_url({"gateway": self.gateway})

    def own_addresses(self) -> list[str]:
        """Return the addresses of the metadata servers.  Raises SettingError if the servers of another folder run
        there.
        """
        return check_own(self.folder, {node.name: node.address for node in self.of_kind("meta")})

    def founding(self) -> str:
        """Return the --peers with which the cluster was bootstrapped.  Its first metadata servers must always be given
        exactly these.
        """
        return self.founders or ",".join(f"{node.name}={node.address}" for node in self.of_kind("meta"))

    def peers_of(self, node: Node) -> str:
        """The --peers of a metadata server."""
        if not node.joined:
            return self.founding()
        others = [peer for peer in self.of_kind("meta") if peer.name != node.name]
        return ",".join(f"{peer.name}={peer.address}" for peer in others)

    def new_name(self, kind: str) -> str:
        """Return a name for a new server of this kind that this cluster has never used."""
        used = {node.name for node in self.nodes} | set(self.retired)
        used |= {founder.partition("=")[0] for founder in self.founders.split(",")}
        numbers = [name.removeprefix(f"{kind}-") for name in used if name.startswith(f"{kind}-")]
        return f"{kind}-{1 + max((int(number) for number in numbers if number.isdecimal()), default=0)}"

    @property
    def key_file(self) -> str:
        return os.path.join(self.folder, KEY_FILE)

    def login(self) -> logins.Login | None:
        """Read admin's login.  None while the servers of a version without users run."""
        return logins.read(os.path.join(self.folder, logins.ADMIN_FILE))

    def of_kind(self, kind: str) -> list[Node]:
        return [node for node in self.processes if node.kind == kind]

    def named(self, name: str) -> Node:
        """Return the node with this name.  Raises CommandFailed."""
        for node in self.processes:
            if node.name == name:
                return node
        known = ", ".join(node.name for node in self.processes)
        raise CommandFailed(f"there is no server {name!r} in {self.folder}", f"its servers are {known}", 3)


def claim(port: int) -> socket.socket | None:
    """Keep :func:`free_ports` from choosing a port, in any process, until the result is closed.  None if the port is
    claimed already.

    A claim is a name in the abstract namespace of Unix sockets.  Like a port it holds for all users of one network
    namespace, and ends with its process.  It keeps no server from listening.
    """
    name = socket.socket(socket.AF_UNIX)
    try:
        name.bind(f"\0dfs-port-{port}")
    except OSError:
        name.close()
        return None
    return name


_claims: deque[socket.socket] = deque()
"""Of the ports that this process chose last."""


def free_ports(count: int, random: Random, taken: Container[int] = ()) -> list[int]:
    """Choose ``count`` ports of 127.0.0.1 that nobody listens on or has claimed, and that are not ``taken``.

    A server needs seconds until it listens, so they stay claimed while this process lives.  They lie below those that
    the kernel gives to outgoing connections (from 32768 on), so that a stopped node's port is not taken before it
    starts again.
    """
    found: list[int] = []
    for _ in range(MAX_PROBES):
        if len(found) == count:
            return found
        port = FIRST_PORT + int(random.random() * (LAST_PORT - FIRST_PORT))
        if port in found or port in taken or (claimed := claim(port)) is None:
            continue
        if not is_free(port):  # asked after the claim: whoever had it before may listen by now
            claimed.close()
            continue
        found.append(port)
        _claims.append(claimed)
        if len(_claims) > MAX_CLAIMS:
            _claims.popleft().close()
    message = f"could not find {count} free ports between {FIRST_PORT} and {LAST_PORT} on 127.0.0.1"
    raise CommandFailed(message, "stop programs that listen on ports in that range")


def kept_environment(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the DFS_ variables that are saved in cluster.toml, so that restarted nodes get them again."""
    return {
        name: value
        for name, value in sorted(environment.items())
        if name.startswith(KEPT_ENVIRONMENT) and name not in NOT_KEPT
    }


def plan(
    folder: str, meta: int, chunks: int, cluster_id: str, environment: Mapping[str, str], random: Random, racks: int = 0
) -> Layout:
    """Lay out a new cluster on free ports.  The chunk servers are assigned to ``racks`` racks in turn.  Raises
    CommandFailed.
    """
    names = [("meta", f"meta-{n}", "") for n in range(1, meta + 1)] + [
        ("chunk", f"chunk-{n}", f"rack-{(n - 1) % racks + 1}" if racks else "") for n in range(1, chunks + 1)
    ]
    nodes = [
        Node(name, kind, f"127.0.0.1:{port}", os.path.join(folder, name), rack=rack)
        for (kind, name, rack), port in zip(names, free_ports(len(names), random), strict=True)
    ]
    return Layout(folder, cluster_id, kept_environment(environment), tuple(nodes))


def quoted(text: str) -> str:
    """Quote a text as a TOML basic string."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return '"' + "".join(c if c.isprintable() else f"\\U{ord(c):08x}" for c in escaped) + '"'


def write(layout: Layout) -> None:
    """Write cluster.toml, whole or not at all.  Raises CommandFailed."""
    lines = ["# A local cluster of dfs.  Made by `dfs cluster up`.", f"cluster_id = {quoted(layout.cluster_id)}"]
    if layout.founders:
        lines.append(f"founders = {quoted(layout.founders)}")
    if layout.retired:
        lines.append(f"retired = [{', '.join(quoted(name) for name in layout.retired)}]")
    if layout.gateway:
        lines.append(f"gateway = {quoted(layout.gateway)}")
    lines.append("")
    lines.append("[environment]")
    lines += [f"{name} = {quoted(value)}" for name, value in layout.environment.items()]
    for node in layout.nodes:
        lines += ["", "[[node]]", f"name = {quoted(node.name)}", f"kind = {quoted(node.kind)}"]
        lines += [f"address = {quoted(node.address)}", f"dir = {quoted(node.folder)}"]
        if node.joined:
            lines.append("joined = true")
        if node.rack:
            lines.append(f"rack = {quoted(node.rack)}")
    path = os.path.join(layout.folder, CLUSTER_FILE)
    try:
        with open(path + ".new", "w", encoding="utf-8") as file:
            file.write("\n".join(lines) + "\n")
            file.flush()
            os.fsync(file.fileno())
        os.rename(path + ".new", path)
    except OSError as error:
        is_full = error.errno in (errno.ENOSPC, errno.EDQUOT)
        hint = "make room there, or choose another folder with --dir" if is_full else "choose another folder with --dir"
        raise CommandFailed(f"cannot write {path}: {error.strerror}", hint) from error


def read(folder: str) -> Layout | None:
    """Read the cluster.toml in a folder; None if there is none.  Raises CommandFailed where cluster.toml cannot be
    understood.
    """
    document = read_cluster_file(folder)
    if document is None:
        return None
    try:
        nodes = tuple(
            Node(
                n["name"],
                n["kind"],
                n["address"],
                os.path.join(folder, n["name"]),  # not ``dir``: the folder may have been moved since
                bool(n.get("joined")),
                str(n.get("rack", "")),
            )
            for n in document["node"]
        )
        return Layout(
            folder,
            document["cluster_id"],
            dict(document.get("environment", {})),
            nodes,
            str(document.get("founders", "")),
            tuple(document.get("retired", ())),
            str(document.get("gateway", "")),
        )
    except (KeyError, TypeError) as error:
        path = os.path.join(folder, CLUSTER_FILE)
        raise CommandFailed(
            f"{path} is damaged: {error}", "restore the file, or start a new cluster in another --dir"
        ) from error


def must_read(folder: str) -> Layout:
    """Read the cluster.toml in a folder.  Raises CommandFailed if there is none."""
    layout = read(folder)
    if layout is None:
        raise no_cluster(folder, 3)
    return layout

"""`dfs serve`: its flags, and what happens before the first server starts."""

import argparse
import json
import os
import re
import shlex
import sys
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from ipaddress import ip_address

from attrs import evolve

from dfs.cli import minio_environment as minio
from dfs.cli.command import Command, Parser
from dfs.cli.connect import disk_keys, given_settings, settings_of
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.first_key import FirstKey, from_environment
from dfs.cli.flags import common, parser_of
from dfs.cli.serve import install, invite, last_error, read_only
from dfs.cli.serve.announcer import Announcer
from dfs.cli.serve.host import Log
from dfs.cli.serve.key_file import InheritedFile, KeyFile
from dfs.cli.serve.launcher import DEFAULT_PROCESSES, Launcher, LauncherGone, default_gateways
from dfs.cli.serve.memory_limit import disk_key_warning, gateway_memory, index_memory
from dfs.cli.serve.unit import DISK, Change, Unit
from dfs.cli.sigterm import expect_sigterm
from dfs.cli.sudo import OWN_VARIABLES, become_service_user
from dfs.codec.text import NotText, pasted, read_line
from dfs.disk.real import RealDisk
from dfs.disk.shared_memory import memory_file
from dfs.protocol.connecting import floor
from dfs.protocol.messages import MAX_PEERS
from dfs.runtime import own_hosts
from dfs.runtime.address import (
    HOST,
    Address,
    is_http_url,
    parse_address,
    parse_addresses,
    parse_domains,
    parse_networks,
)
from dfs.runtime.capacity import usable_memory
from dfs.runtime.container import platform
from dfs.runtime.disk_names import is_witness
from dfs.runtime.errors import SettingError
from dfs.runtime.interfaces import Runtime
from dfs.runtime.ledger import Ledger
from dfs.runtime.local_cluster import KEY_FILE
from dfs.runtime.options import (
    DEAD_AFTER,
    DISK_IS_ENCRYPTED,
    DISK_KEY_FILE,
    GATEWAY_MEMORY,
    LOG_FORMAT,
    PROTECT,
    REPLICATION,
    STORE,
    TRASH,
)
from dfs.runtime.owners import check_owner
from dfs.runtime.settings import Settings
from dfs.runtime.supervisor import stop_signals
from dfs.serve import labels, network
from dfs.serve.joining import join
from dfs.serve.machine import MAX_NAME, Machine, ServeOptions
from dfs.serve.outage_report import wait_for_disks
from dfs.serve.peers import MIN_SECRET, Peers
from dfs.serve.recovery import requests
from dfs.serve.servers import GatewayAddresses, Servers
from dfs.serve.service import Service
lazy from dfs.cli.mirror.copying import parse_run

TRASH_DEFAULT = "7d"
MAX_HOST = 58  # with a port it is the name of a gateway
NO_INVITATION = "give the line that `dfs invite` prints on a machine of the cluster"
NO_DISK = "name the folder of each disk", "as in `dfs serve ./data` or `dfs serve /mnt/disk*`"
EXAMPLES = """examples:
  dfs serve ./data
  dfs serve /mnt/disk1 /mnt/disk2 /mnt/disk3 /mnt/disk4
  dfs serve --metadata /mnt/ssd /mnt/disk*        with the metadata on an SSD
  dfs serve --join INVITATION /mnt/a /mnt/b       on a further machine; `dfs invite` prints the invitation
  dfs serve --join INVITATION --witness /srv/dfs  on a small third machine, which only votes
  sudo dfs serve --install /mnt/disk*             as a systemd service
  sudo dfs serve --install --gateway 8000         changes one setting of the service, and keeps the others
  sudo dfs serve --install --without gateway      removes that setting"""


def _ip(text: str) -> str:
    with suppress(ValueError):
        if not ip_address(text.strip("[]")).is_unspecified:
            return str(ip_address(text.strip("[]")))
    raise argparse.ArgumentTypeError(f"{text!r} is not an IP address of a machine, such as 192.168.1.5")


def _host(text: str) -> str:
    with suppress(ValueError):
        return _ip(str(ip_address(text.strip("[]"))))
    name = text.lower().removesuffix(".")
    is_name = re.fullmatch(HOST, name, re.ASCII) and not name.rpartition(".")[2].isdecimal()
    if not is_name:
        raise argparse.ArgumentTypeError(f"{text!r} is not an IP address or a host name; give it without a port")
    if len(name) > MAX_HOST:
        raise argparse.ArgumentTypeError(f"the name has more than {MAX_HOST} characters; give a shorter one, or an IP")
    return name


def _listen_address(text: str, min_port: int = 1) -> str:
    host, _, port = text.rpartition(":")
    with suppress(ValueError):
        if port.isdecimal() and min_port <= int(port) < 65536:
            return str(Address(str(ip_address(host.strip("[]"))), int(port))) if host else port
    raise argparse.ArgumentTypeError(f"write {text!r} as a port such as 9000, or as in 127.0.0.1:9000")


def _s3_address(text: str) -> str:
    """Check the ``[IP:]PORT`` of --gateway, for argparse.  Port 0 stands for any free one, which only --read-only
    takes.
    """
    return _listen_address(text, min_port=0)


def _is_any_port(listen: str) -> bool:
    return int(listen.rpartition(":")[2]) == 0


def _domains(text: str) -> str:
    try:
        return ",".join(parse_domains(text))
    except SettingError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _peers(text: str) -> tuple[str, ...]:
    hosts = [word.strip() for word in text.split(",")]
    if len(hosts) > MAX_PEERS:
        raise argparse.ArgumentTypeError(f"name at most {MAX_PEERS} peers")
    for host in hosts:
        if len(host) > 253 or not re.fullmatch(r"[\w-]{1,63}(\.[\w-]{1,63})*\.?", host, re.ASCII):
            raise argparse.ArgumentTypeError(f"{host!r} is not a host name or an IPv4 address; write nas1,nas2,nas3")
    return tuple(dict.fromkeys(hosts))


def _name(text: str) -> str:
    if not re.fullmatch(rf"[a-z0-9][a-z0-9-]{{0,{MAX_NAME - 1}}}", text):
        raise argparse.ArgumentTypeError(f"a name has up to {MAX_NAME} lower-case letters, digits and dashes")
    return text


def _processes(text: str, limit: int = 999) -> str:
    if not re.fullmatch(r"[1-9][0-9]{0,2}", text) or int(text) > limit:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number of processes from 1 to {limit}")
    return text


def _gateway_processes(text: str) -> str:
    return _processes(text, 16)


def _networks(text: str) -> str:
    try:
        return ",".join(map(str, parse_networks(text)))
    except SettingError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _url(text: str) -> str:
    if not is_http_url(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a URL such as https://s3.example.org")
    return text


def _readers(text: str) -> str:
    if text.lower() not in ("jwt", "public"):
        raise argparse.ArgumentTypeError(f"{text!r} is neither jwt nor public")
    return text.lower()


def _folder(text: str) -> str:
    if not text or "\n" in text:
        raise argparse.ArgumentTypeError(f"{text!r} is not a folder")
    return os.path.abspath(text)


def _mirror(text: str) -> tuple[str, list[str]]:
    """Parse the value of --mirror into the mirror's name and the arguments for `dfs mirror run`, with absolute
    paths."""
    try:
        options = parse_run(words := shlex.split(text))
    except (UsageError, ValueError) as error:
        raise argparse.ArgumentTypeError(f"{text!r} does not fit `dfs mirror run`: {error}") from None
    if not options.target:
        raise argparse.ArgumentTypeError(f"{text!r} names no target; a mirror with a stored target needs no flag")
    for name in ("once", "meta", "dir", "config", "json"):
        if getattr(options, name):
            raise argparse.ArgumentTypeError(f"a mirror of `dfs serve` takes no --{name}")
    logins = {"--from": options.source_login, "--to": options.target_login}
    return options.name, words + [f"{flag}={os.path.abspath(path)}" for flag, path in logins.items() if path]


VARIABLES: dict[str, Callable[[str], str]] = {
    "processes": _processes,
    "gateway_processes": _gateway_processes,
    "address": _ip,
    "advertise": _host,
    "site": _name,
    "domain": _domains,
    "metadata": _folder,
    "gateway": _listen_address,
    "https": lambda text: text if text == "off" else _listen_address(text),
    "console": _listen_address,
    "external_url": _url,
    "minio_metrics": _readers,
    "trusted_proxy": _networks,
    "website_domain": _domains,
}
"""Flags that may be given as DFS_ADDRESS and so on."""


def _flags(parser: Parser) -> None:
    parser.take_names("[flags] DISK [DISK ...]", EXAMPLES)
    add = parser.add_argument
    add("--metadata", metavar="DIR", type=_folder, help="a folder on an SSD, for metadata only (DFS_METADATA)")
    add("--witness", metavar="DIR", type=_folder, help="in the place of disks: this machine votes, and stores no files")
    add("--address", metavar="IP", type=_ip, help="listen on this address only (DFS_ADDRESS; default: on all)")
    add(
        "--advertise",
        metavar="HOST",
        type=_host,
        help="the address or name at which other machines reach this one, as in a VPN (DFS_ADVERTISE)",
    )
    add("--site", metavar="NAME", type=_name, help="where this machine stands; data is spread over sites (DFS_SITE)")
    add(
        "--gateway",
        metavar="[IP:]PORT",
        type=_s3_address,
        help="S3 and the console by HTTP (DFS_GATEWAY; default: 9000)",
    )
    add("--https", metavar="[IP:]PORT", type=VARIABLES["https"], help="by HTTPS, or off (DFS_HTTPS; default: 9443)")
    add(
        "--console",
        metavar="[IP:]PORT",
        type=_listen_address,
        help="a second port for HTTP, as in MinIO (DFS_CONSOLE)",
    )
    add("--cert", metavar="FILE", help="your own certificate for HTTPS; it is read again when it changes")
    add("--cert-key", metavar="FILE", help="the key of --cert, if it is in a file of its own")
    add("--external-url", metavar="URL", help="the address that people and S3 clients use (DFS_EXTERNAL_URL)")
    add("--domain", type=_domains, action="append", help="serve buckets as BUCKET.DOMAIN too; repeatable (DFS_DOMAIN)")
    add("--website-domain", type=_domains, help="serve buckets as websites at BUCKET.DOMAIN (DFS_WEBSITE_DOMAIN)")
    add(
        "--trusted-proxy",
        metavar="IP[/BITS],...",
        type=_networks,
        help="believe X-Forwarded-For and X-Forwarded-Proto from these (DFS_TRUSTED_PROXY)",
    )
    add("--minio-metrics", metavar="jwt|public", type=_readers, help="who gets MinIO's metrics (DFS_MINIO_METRICS)")
    add("--disk-key-file", metavar="FILE", help="encrypt new disks with this key from `dfs disk-key create`")
    add(
        "--mirror",
        metavar="'NAME TARGET ...'",
        type=_mirror,
        action="append",
        default=[],
        help="run a mirror that has no stored target; these are the words of `dfs mirror run`, in quotes",
    )
    add("--join", metavar="INVITATION", help="join the cluster that printed this with `dfs invite`; - reads stdin")
    add(
        "--peers",
        metavar="HOST,...",
        type=_peers,
        help="all machines, this one too; with the same DFS_PEER_SECRET they form one cluster without invitations",
    )
    add("--name", type=_name, help="this machine's name, also in those of its new disks (default: the host name)")
    add(
        "--processes",
        metavar="N",
        type=_processes,
        help="run the servers in N processes; more use more cores and memory (DFS_PROCESSES; default: 2)",
    )
    add(
        "--gateway-processes",
        metavar="N",
        type=_gateway_processes,
        help="spread a busy gateway over up to N processes (DFS_GATEWAY_PROCESSES; default: half the cores, at most 4)",
    )
    add("--any-folder", action="store_true", help="use each folder, even on the system disk, a shared or unsafe one")
    add("--existing", action="store_true", help="never make a new cluster: wait until one of the disks is there")
    add("--read-only", action="store_true", help="serve what these disks hold, even a minority, and change nothing")
    add("--recover", action="store_true", help="most metadata members are lost for good: go on from one, or a backup")
    add(
        "--from",
        dest="base",
        metavar="FOLDER",
        type=_folder,
        help="with --recover or --read-only: the side of a fork, as `dfs status` names it",
    )
    add("--install", action="store_true", help="as root: install a systemd service, or change what is named in it")
    add(
        "--without",
        metavar="NAME",
        action="append",
        default=[],
        help="with --install: remove a flag (gateway), a variable (DFS_TRASH), a mirror (mirror=NAME) or a folder",
    )
    add("-v", "--verbose", action="store_true", help="log what the servers do, and not only their warnings")


def _read_variables(options: argparse.Namespace) -> list[str]:
    """Fill in the flags that were not given.  Returns the names of the variables that were used."""
    used = []
    flags = (
        {f"DFS_{name.upper()}": name for name in VARIABLES} | minio.FLAGS | (minio.ADDRESS_FLAGS if platform() else {})
    )
    for variable, name in flags.items():
        given = os.environ if variable.startswith("DFS_") else options.minio_variables
        if getattr(options, name) is None and (text := given.get(variable)):
            text = minio.listen_address(text) if variable in minio.ADDRESS_FLAGS else text
            try:
                setattr(options, name, VARIABLES[name](text))
            except argparse.ArgumentTypeError as error:
                raise UsageError(f"{variable}: {error}", "") from None
            used.append(variable)
    return used


def _check_joining(options: argparse.Namespace) -> None:
    """Raise UsageError if --join is empty, or if --join, --peers, --recover and --install are combined wrongly."""
    if options.join == "":
        raise UsageError("--join is empty", NO_INVITATION)
    if options.recover and (options.join or options.install):
        raise UsageError("--recover goes with neither --join nor --install", "")
    if options.peers and (options.join or options.install):
        raise UsageError("--peers goes with neither --join nor --install", "use `dfs invite` for such a machine")


def _check_witness(options: argparse.Namespace) -> None:
    """Raise UsageError for what does not go with --witness."""
    if options.names or options.metadata:
        raise UsageError("a witness has no disks and no --metadata", "name only the folder of --witness")
    if options.peers or options.read_only:
        raise UsageError("--witness goes with neither --peers nor --read-only", "")


def _check_witness_folder(options: argparse.Namespace, machine: Machine, is_there: bool) -> None:
    """Raise CommandFailed if --witness would found a cluster, or names a disk of another kind."""
    if not options.witness:
        return
    if not (is_there or options.join or options.existing):
        raise CommandFailed("a new witness needs --join", NO_INVITATION, 2)
    if any(not is_witness(record.name) for _, record in machine.in_use()):
        hint = "to make this machine a witness, `dfs retire` it, and join again with an empty folder"
        raise CommandFailed(f"{options.witness} is a disk of a machine that stores files", hint, 2)


def check_folders(paths: Collection[str]) -> None:
    """Raise UsageError for a word that cannot be the folder of a disk."""
    for path in paths:
        if re.match(r"[^/]+:/", path) or re.search(r"\{\d+\.\.\.\d+\}", path):
            hint = "name folders of this machine, as in /mnt/disk{1..4}. To add another machine, use `dfs invite`"
            raise UsageError(f"{path} is not a folder", hint)
        if not path or "\n" in path:
            raise UsageError(f"{path!r} is not a folder", "")


def _check(options: argparse.Namespace) -> None:
    if options.base and not (options.recover or options.read_only):
        raise UsageError("--from needs --recover or --read-only", "")
    if options.without and not options.install:
        raise UsageError("--without needs --install", "")
    if not (options.names or options.witness or options.install):  # a service that is installed has disks
        raise UsageError(*NO_DISK)
    check_folders(options.names)
    if options.dir:
        raise UsageError("`dfs serve` takes no --dir", "give the folders without a flag, as in `dfs serve /mnt/disk1`")

    if options.read_only:
        read_only.check(options)
    elif options.gateway and _is_any_port(options.gateway):
        raise UsageError("port 0 of --gateway needs --read-only", "name a port such as 9000, where clients find dfs")
    _check_joining(options)

    options.peer_secret = os.fsencode(pasted(os.environ.get("DFS_PEER_SECRET", "")))
    if options.peers and len(options.peer_secret) < MIN_SECRET:
        hint = "give all machines the same one, such as the output of `openssl rand -hex 16`"
        raise UsageError(f"--peers needs DFS_PEER_SECRET, with at least {MIN_SECRET} random characters", hint)
    if len(dict(options.mirror)) < len(options.mirror):
        raise UsageError("two mirrors have the same name", "a mirror has one target; add another with `dfs mirror add`")

    options.domain = options.domain and ",".join(options.domain)
    options.minio_variables = minio.read_variables(os.environ)
    options.variables = _read_variables(options)
    if options.advertise and options.address and ip_address(options.address).is_loopback:
        raise UsageError(f"no other machine reaches --address {options.address}", "leave out --address or --advertise")
    if options.witness:
        _check_witness(options)
    if options.https == "off" and (options.cert or options.cert_key):
        raise UsageError("a certificate needs a port for HTTPS", "leave out --https off")
    options.cert = options.cert and os.path.abspath(options.cert)
    options.cert_key = options.cert_key and os.path.abspath(options.cert_key)

    paths = dict.fromkeys(map(os.path.abspath, options.names))
    options.names = [path for path in paths if path != options.metadata]  # a pattern such as /mnt/* may have it too
    if paths and not options.names:
        raise UsageError("the folder of --metadata stores no files", "name at least one disk for the files as well")


def read_invitation() -> str:
    """Read the line of `dfs invite` from stdin.  Blocks; raises CommandFailed."""
    try:
        line = read_line(sys.stdin.buffer, has_notes=True)
    except NotText as error:
        raise CommandFailed(f"cannot read the invitation on stdin: {error}", "", 2) from None
    if not line:
        raise CommandFailed("there is no invitation on stdin", NO_INVITATION, 2)
    return line


def _before(options: argparse.Namespace) -> None:
    """Split into launcher and supervisor while there is neither a reactor nor a thread."""
    expect_sigterm(not (options.install or options.recover))  # these two have a task, which would be left undone
    if options.recover or options.read_only:
        become_service_user(options.names or [options.witness])
    with last_error.kept(options):
        _prepare(options)


def _prepare(options: argparse.Namespace) -> None:
    settings = settings_of(options)
    if settings[PROTECT] == "off":
        raise SettingError("`dfs serve` makes protected clusters only, because S3 needs logins: unset DFS_PROTECT")
    if options.join == "-":
        options.join = read_invitation()

    options.disk_keys = disk_keys(settings[DISK_KEY_FILE])
    options.index_memory = None
    if not options.install:
        processes = int(options.processes or DEFAULT_PROCESSES)
        gateways = int(options.gateway_processes or default_gateways(processes))
        shape = usable_memory(), processes + gateways - 1, len(options.names)
        fitting = gateway_memory(*shape)
        os.environ.update({TRASH.name: TRASH_DEFAULT, GATEWAY_MEMORY.name: str(fitting), **given_settings(settings)})
        options.index_memory = index_memory(*shape, GATEWAY_MEMORY.parse(os.environ[GATEWAY_MEMORY.name]))
        if options.read_only:
            read_only.prepare(options)
        elif options.disk_keys and not options.witness and (warning := disk_key_warning(*shape)):
            _log(settings[LOG_FORMAT] == "json", warning)

        if options.advertise:
            own_hosts.publish(own_hosts.of_flags(options.advertise, options.address or ""))
        options.key_file = KeyFile()
        options.ready_file = InheritedFile()
        if options.disk_keys:
            os.environ[DISK_KEY_FILE.name] = InheritedFile(options.disk_keys.text()).path
        server_log = Log(options.verbose, settings[LOG_FORMAT] == "json", options.read_only)
        options.ledger = Ledger.create(gateways, memory_file("ledger")) if gateways > 1 else Ledger()
        options.launcher = Launcher(processes, len(options.names), server_log)


def _log(is_json: bool, message: str) -> None:
    line = json.dumps({"level": "warn", "logger": "serve", "message": message}) if is_json else f"dfs: {message}"
    with suppress(OSError):  # a closed terminal stops no server
        print(line, file=sys.stderr, flush=True)


def gateway_addresses_of(
    options: argparse.Namespace, interface: str, log: Callable[[str], None], own: Collection[int] = ()
) -> GatewayAddresses:
    """Choose the gateway's addresses and flags from the options.  Raises CommandFailed if a port that is needed is in
    use.

    :param own: ports that will be free by then.
    """

    def place(text: str, host: str) -> Address:
        if _is_any_port(text):
            host = text.rpartition(":")[0].strip("[]") or host
            is_ours = not network.why_not_free(Address(host, 0))  # otherwise the check below says why not
            return network.free_address(host) if is_ours else Address(host, 0)
        return parse_address(text) if ":" in text else Address(host, int(text))

    def why_not_free(listen: Address) -> str:
        return "" if listen.port in own else network.why_not_free(listen)

    def widened(listen: Address, *texts: str | None) -> Address:
        """Add IPv6, unless one of the flags that decide this address names a host."""
        return listen if any(":" in (text or "") for text in texts) else network.with_ipv6(listen)

    http = place(options.gateway or str(network.S3_PORT), interface)
    https = None if options.https == "off" else place(options.https or str(network.HTTPS_PORT), http.host)
    if reason := why_not_free(http):
        hint = "choose another port with --gateway PORT, or stop the program that has it, such as MinIO or `dfs serve`"
        raise CommandFailed(f"S3 cannot be served at {http}: {reason}", hint)

    console = place(options.console, http.host) if options.console else http
    if https:
        is_port_of_http = https.port in (http.port, console.port)
        reason = "HTTP is served there" if is_port_of_http else why_not_free(https)
        is_asked_for = options.https or options.cert
        if reason and is_asked_for:
            raise CommandFailed(f"HTTPS cannot be served at {https}: {reason}", "choose another port with --https PORT")
        if reason:
            log(f"HTTPS is not served at {https}: {reason}; choose another port with --https PORT")
            https = None

    names = "cert", "cert_key", "external_url", "domain", "website_domain", "minio_metrics", "trusted_proxy"
    flags = {name.replace("_", "-"): getattr(options, name) for name in names}
    if console != http:
        if reason := why_not_free(console):
            raise CommandFailed(f"the console cannot be served at {console}: {reason}", "choose another --console PORT")
        flags["console"] = network.endpoint(widened(console, options.console, options.gateway))
    words = tuple(f"--{flag}={value}" for flag, value in flags.items() if value)
    if not options.read_only:
        words += tuple(f"--spool={disk}" for disk in options.names)
    http = widened(http, options.gateway)
    https = https and widened(https, options.https, options.gateway)
    return GatewayAddresses(http, https, words, (options.external_url or "").rstrip("/"))


def _other_members(machine: Machine) -> list[str]:
    """Return the addresses of the metadata members on other machines, and the hints of --meta."""
    others = [address for name, address in machine.config.members.items() if not machine.is_local(name)]
    return [*others, *machine.options.hints]


def _check_other_machines(machine: Machine) -> None:
    """Refuse to start if members on other machines run too old a release, or else mark the disks as upgraded.  Blocks.
    Raises CommandFailed.
    """
    folders = [disk.path for disk, _ in machine.in_use()]
    floor.check_upgrade(RealDisk(), folders, bytes.fromhex(machine.cluster), _other_members(machine))


async def serve(options: argparse.Namespace, settings: Settings, runtime: Runtime) -> int:
    if options.install:
        return await _install(options, settings, runtime)
    finish = options.launcher.finish
    try:
        with last_error.kept(options):
            code = await _serve(options, settings, runtime)
    except LauncherGone:
        raise CommandFailed("`dfs serve` was killed, so its servers have ended", "start it again") from None
    except CommandFailed as error:
        finish(error.exit_code)
        raise
    finish(code)
    return code


def _serve_options(options: argparse.Namespace, settings: Settings) -> ServeOptions:
    """Collect the options that both an ordinary start and --read-only need."""
    return ServeOptions(
        paths=tuple(options.names),
        address=options.address or "",
        advertise=options.advertise or "",
        site=options.site or "",
        name=options.name or "",
        any_folder=options.any_folder,
        hints=tuple(map(str, parse_addresses(options.meta or ""))),
        disk_keys=options.disk_keys,
        is_encrypted_below=settings[DISK_IS_ENCRYPTED] == "yes",
        store=settings[STORE],
        metadata=options.metadata or options.witness or "",
        is_witness=bool(options.witness),
        base=os.path.realpath(options.base) if options.base else "",
    )


def _check_address(options: argparse.Namespace) -> None:
    if options.address and (reason := network.why_not_free(Address(options.address, 0))):
        raise CommandFailed(f"--address {options.address}: {reason}", "name an address of this machine", 2)


async def _warn_of_advertised(options: argparse.Namespace, runtime: Runtime, log: Callable[[str], None]) -> None:
    """Warn if --advertise does not name this machine.  That is no error: a VPN may come late, or a router forward."""
    if options.advertise and await network.lacks(options.advertise, runtime, network.why_not_free):
        effect = "Other machines can connect only if that address leads here. If it belongs to a VPN, start the VPN"
        log(f"--advertise {options.advertise} is not an address of this machine now. {effect}")


async def _install(options: argparse.Namespace, settings: Settings, runtime: Runtime) -> int:
    """`dfs serve --install`: what is named here is a change of the service."""
    for note in minio.notes(options.minio_variables, options.variables):
        _log(settings[LOG_FORMAT] == "json", note)
    if from_environment(os.environ, {}):
        raise UsageError("--install does not take DFS_ACCESS_KEY or DFS_BUCKETS", "use `dfs user add --access-key`")
    without = tuple(os.path.abspath(word) if "/" in word else word for word in options.without)
    change = Change(install.named_arguments(options), given_settings(settings), without)
    return await change_service(change, runtime, options.json, options.join, options.existing)


async def change_service(
    change: Change,
    runtime: Runtime,
    is_json: bool,
    invitation: str | None = None,
    is_existing: bool = False,
    is_disk_add: bool = False,
) -> int:
    """Install the service with this change.  The result is first checked as the service would check it at its start."""
    parser = parser_of("dfs serve", "", SERVE)
    plan = await runtime.threads.run(install.plan, change, partial(takes_value, parser), is_disk_add)
    options, settings = await runtime.threads.run(_options_of, plan.after, parser)
    options.json, options.join, options.existing = is_json, invitation, is_existing
    _check_address(options)
    await _warn_of_advertised(options, runtime, partial(_log, False))

    machine = Machine(_serve_options(options, settings), runtime, partial(_log, False))
    is_there = await machine.find_disks()
    _check_witness_folder(options, machine, is_there)
    if is_there:  # or the unit that works would be restarted into the refusal
        await runtime.threads.run(floor.check_members, bytes.fromhex(machine.cluster), _other_members(machine))
    # No warning is printed here, because the service prints its own.
    check_ports = partial(gateway_addresses_of, options, machine.interface, lambda _: None)
    return await install.install(options, plan, machine, is_there, runtime, check_ports)


def takes_value(parser: Parser, flag: str) -> bool:
    return parser.takes(flag) and parser.takes_value(flag)


def _options_of(service: Unit, parser: Parser) -> tuple[argparse.Namespace, Settings]:
    """Return the options and settings with which a service starts.  This process takes on the service's folder and its
    variables for dfs.  Blocks.  Raises UsageError, SettingError and CommandFailed.
    """
    arguments = service.arguments()
    if not any(each.name in (DISK, "witness") for each in arguments):
        raise UsageError(*NO_DISK)
    for name in [name for name in os.environ if name.startswith("MINIO_")]:
        del os.environ[name]
    os.environ.update({name: text for name, text in service.environment().items() if name.startswith(OWN_VARIABLES)})
    folder = service.effect.folder
    os.chdir(folder if os.path.isdir(folder) else "/")

    try:
        options = parser.parse_args([each.text for each in arguments], common(None).parse_args([]))
        _check(options)
    except UsageError as error:
        hint = "`systemctl cat dfs` shows its settings, and --without removes one. Nothing was changed"
        raise UsageError(f"the service would not start: {error}", hint) from None
    settings = settings_of(options)
    options.disk_keys = disk_keys(settings[DISK_KEY_FILE])
    return options, settings


async def _serve(options: argparse.Namespace, settings: Settings, runtime: Runtime) -> int:
    log = partial(_log, settings[LOG_FORMAT] == "json")
    _check_address(options)
    await _warn_of_advertised(options, runtime, log)

    given = _serve_options(options, settings)
    if options.read_only:
        gateway_addresses = gateway_addresses_of(options, given.address or network.EVERYWHERE, log)
        return await read_only.serve(options, given, gateway_addresses, runtime, log)

    machine = Machine(evolve(given, peers=options.peers or (), index_memory=options.index_memory), runtime, log)
    first = from_environment(os.environ, options.minio_variables)
    for note in minio.notes(options.minio_variables, [*options.variables, *first.variables]):
        log(note)

    is_there = await machine.find_disks()
    _check_witness_folder(options, machine, is_there)
    if options.existing and not is_there and not options.join:
        await wait_for_disks(machine, log)
        is_there = True
    if is_there and options.recover:  # it would take too old members for lost, and make a second history beside theirs
        await runtime.threads.run(floor.check_members, bytes.fromhex(machine.cluster), _other_members(machine))
    if options.recover:
        answer = await requests.send_recover(machine, runtime)
        if answer:  # a `dfs serve` that runs on these disks has done the recovery
            log(answer)
            return 0

    for disk, _ in machine.in_use():
        await disk.executor.run(check_owner, disk.path, KEY_FILE)
    if is_there:  # only now, because the owner could not use a mark that root has made
        await runtime.threads.run(_check_other_machines, machine)
    for note in machine.encryption_notes():
        log(note)
    if is_there:
        await machine.saved()  # the disks are locked now, so no other `dfs serve` has anything to say of them
        await runtime.threads.run(last_error.forget, machine.cluster)

    code = await _run(options, settings, runtime, machine, first, is_there, log)
    if machine.key:  # another start may have been refused meanwhile
        await runtime.threads.run(last_error.forget, machine.cluster)
    return code


async def _run(
    options: argparse.Namespace,
    settings: Settings,
    runtime: Runtime,
    machine: Machine,
    first: FirstKey,
    is_there: bool,
    log: Callable[[str], None],
) -> int:
    """Join or make the cluster unless the machine ``is_there``, and serve until a signal comes."""
    gateway_addresses = gateway_addresses_of(options, machine.interface, log)
    peers = Peers(machine, options.peer_secret, runtime, log) if options.peers else None
    if peers:
        peers.listen()
    if first or peers:
        gateway_addresses = evolve(
            gateway_addresses, flags=(*gateway_addresses.flags, f"--ready-file={options.ready_file.path}")
        )

    # A new machine joins a cluster, or makes one.
    if options.join:
        await join(machine, invite.parse_invitation(options.join), runtime)
    elif not is_there and peers:
        await peers.enter()
    elif not is_there:
        machine.bootstrap()
    await machine.saved()
    for path in () if machine.volumes else labels.transient(machine):
        log(f"{path} will be deleted with the container; to keep the files, start with a volume at /data")

    servers = Servers(machine, gateway_addresses, options.launcher, options.key_file, runtime, log)
    servers.mirrors.flagged = dict(options.mirror)
    servers.ledger = options.ledger
    service = Service(machine, servers, runtime, settings[DEAD_AFTER], log)
    replication = settings.chosen(REPLICATION)
    announcer = Announcer(machine, servers, runtime, log, first, options.ready_file, options.json, replication)
    os.chdir("/")  # the current folder may lie on a disk that is replaced later
    return await service.run(stop_signals(), not is_there, options.recover, announcer, peers)


SERVE = Command(serve, _flags, check=_check, before=_before)

"""The plugin ``twistd dfs-s3``: it parses and checks the options of a gateway, and builds its service."""

import os
import re
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from twisted.application.service import IService

from dfs.client import logins
from dfs.client.api import default_state_folder
from dfs.disk.errors import DiskError
from dfs.disk.keys import DiskKeys, WrongKey
from dfs.disk.real import OpenFiles, RealDisk
from dfs.gateway import certificate
from dfs.gateway.server import Gateway
from dfs.gateway.services import GatewayConfig, key_login
from dfs.protocol.errors import DFSError
from dfs.runtime.address import HOST, is_http_url, parse_domains, parse_networks
from dfs.runtime.clock import install_monotonic
from dfs.runtime.daemon import DaemonOptions, reload_on_hangup, setting_flags, spare_garbage_collector
from dfs.runtime.errors import SettingError
from dfs.runtime.interfaces import Runtime
from dfs.runtime.ledger import Ledger
from dfs.runtime.listening import check_port_free
from dfs.runtime.memory import Collector, keep_freed_memory, release_when_idle
from dfs.runtime.options import CHUNK_SIZE, DISK_KEY_FILE, GATEWAY_MEMORY, LOG_FORMAT, META, PATIENCE, REPLICATION
from dfs.runtime.owners import warn_of_open_key
from dfs.runtime.real import serving_runtime
from dfs.runtime.settings import Settings

DEFAULT_LISTEN = "tcp:9000:interface=127.0.0.1"
DEFAULT_SPOOL = "/var/tmp"


class Options(DaemonOptions):
    """The command line of ``twistd dfs-s3``."""

    program = "dfs-s3"
    synopsis = "[options]"
    longdesc = "A gateway: serves a cluster by the S3 API, with a web console and metrics."
    optParameters = [
        ["key-file", None, None, "The cluster's key file; default: the login in DFS_LOGIN, else DFS_KEY_FILE."],
        ["listen", None, None, f"Where to serve HTTP; default: {DEFAULT_LISTEN}, and nowhere with --https."],
        ["https", None, None, "Where to serve HTTPS, as in tcp:9443."],
        ["console", None, None, "One more place for HTTP, for those who look for the console on a port of its own."],
        ["cert", None, None, "PEM file of the certificate and its chain; default: one signed by the cluster."],
        ["cert-key", None, None, "PEM file of the certificate's key; default: the file of --cert."],
        ["data", None, None, "Without --cert: folder for certificate.pem, which clients have to trust."],
        ["advertise", None, None, "The address or name of this machine that clients are told; default: its host name."],
        ["domain", None, None, "Serve BUCKET.DOMAIN as well as DOMAIN/BUCKET; separate several by commas."],
        ["website-domain", None, None, "Serve websites, and nothing else, as BUCKET.DOMAIN; several by commas."],
        ["external-url", None, None, "The address that clients use, where a proxy stands in between."],
        ["trusted-proxy", None, None, "Believe X-Forwarded-For and -Proto from these addresses or networks."],
        ["minio-metrics", None, "jwt", "Who gets /minio/v2/metrics/cluster: jwt, for mc's token, or public."],
        ["ready-file", None, None, "/health answers 503 until this file exists and is not empty."],
        ["ledger", None, None, "Given by `dfs serve`: what this process shares with its other gateway processes."],
        ["config", None, None, "TOML file of settings."],
        *setting_flags((META, REPLICATION, CHUNK_SIZE, PATIENCE, GATEWAY_MEMORY, LOG_FORMAT)),
    ]
    optFlags = [["read-only", None, "Given by `dfs serve --read-only`: send no notices, and watch no provider."]]

    def __init__(self) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._spool: list[str] = []

    def opt_spool(self, folder: str) -> None:
        """A folder on a disk, where slow uploads wait encrypted; repeat it for several; default: /var/tmp."""
        self._spool.append(os.path.abspath(folder))

    def check(self, settings: Settings) -> None:
        login, key_file = self._login()
        if not settings[META] and not login.meta:
            raise SettingError("no metadata servers are named: give --meta host:port,... or set DFS_META")

        self.config = config = GatewayConfig(
            meta=tuple(str(address) for address in settings[META]) or login.meta,
            login=login,
            key_file=key_file,
            listen=self["listen"] or ("" if self["https"] else DEFAULT_LISTEN),
            https=self["https"] or "",
            console=self["console"] or "",
            has_public_metrics=self["minio-metrics"] == "public",
            domains=parse_domains(self["domain"]) if self["domain"] else (),
            website_domains=parse_domains(self["website-domain"]) if self["website-domain"] else (),
            trusted_proxies=parse_networks(self["trusted-proxy"]) if self["trusted-proxy"] else (),
            spool=tuple(self._spool) or (DEFAULT_SPOOL,),
            external_url=(self["external-url"] or "").rstrip("/"),
            advertise=self["advertise"] or "",
            replication=settings.chosen(REPLICATION),
            chunk_size=settings[CHUNK_SIZE],
            patience=settings[PATIENCE],
            memory=settings[GATEWAY_MEMORY],
            ready_file=os.path.abspath(self["ready-file"]) if self["ready-file"] else "",
            disk_keys=_disk_keys(),
            is_read_only=bool(self["read-only"]),
        )
        if self["minio-metrics"] not in ("jwt", "public"):
            raise SettingError("--minio-metrics must be jwt or public")
        _check_addresses(config)

        try:
            self.ledger = Ledger.parse(self["ledger"]) if self["ledger"] else Ledger()
        except ValueError, OSError:
            raise SettingError("--ledger is for `dfs serve` only; leave it out") from None
        self.certificate = None
        if self.ledger.row:  # the first gateway has the ports and the certificate
            return

        for description in filter(None, (config.listen, config.https, config.console)):
            if not description.startswith(("tcp:", "tcp6:")):
                raise SettingError(f"cannot listen at {description}; write it as in {DEFAULT_LISTEN}")
            check_port_free(description)
        self.certificate = self._certificate(config)

    def _login(self) -> tuple[logins.Login, str]:
        """The gateway's login, and the path of the key file that it derives from, or ""."""
        if not self["key-file"] and (login := logins.given()):
            return login, ""
        if not (named := self["key-file"] or os.environ.get("DFS_KEY_FILE")):
            raise SettingError("give --key-file, or set DFS_LOGIN to what `dfs user add NAME --gateway` prints")
        path = os.path.abspath(named)
        warn_of_open_key(path)
        try:
            return key_login(path), path
        except (DFSError, DiskError) as error:
            raise SettingError(f"--key-file: {error}") from None

    def _certificate(self, config: GatewayConfig) -> certificate.Certificate | None:
        if not config.https:
            if self["cert"] or self["cert-key"]:
                raise SettingError("a certificate needs a port for HTTPS: add --https tcp:9443")
            return None
        if self["cert"] or self["cert-key"]:
            return certificate.from_files(self.required("cert")[0], self["cert-key"] or self["cert"])

        # The names decide which stored certificate is used.  So it stays the same whether or not IPv6 is served.
        interface = re.search(r"interface=([\d.]+)", re.sub(r"=\\:\\:$", "=0.0.0.0", config.https))
        given = [config.advertise, interface and interface[1], urlsplit(config.external_url).hostname]
        named = [*filter(None, given), *(name for domain in config.domains for name in (domain, f"*.{domain}"))]
        named += [f"*.{domain}" for domain in config.website_domains]
        hosts = [*certificate.own_hosts(), *named]
        found = [*hosts, *certificate.own_ipv6_addresses()]

        folder = os.path.abspath(self["data"]) if self["data"] else ""
        if config.key_file and not (folder and certificate.is_self_signed(folder)):
            named = named if config.advertise else hosts  # clients may then use any of them
            issuer = certificate.Issuer(config.key_file, named, found, time.time, default_state_folder(), folder)
            return certificate.Certificate(issuer)
        if not folder:
            raise SettingError("--https needs --key-file, --cert FILE, or --data FOLDER for a self-signed certificate")
        return certificate.from_files(*certificate.self_signed(folder, found))


def _check_addresses(config: GatewayConfig) -> None:
    """Raises SettingError unless the addresses under which clients know the gateway are well formed and apart."""
    if not re.fullmatch(rf"({HOST}|[0-9a-f:]+)?", config.advertise):
        raise SettingError(f"--advertise {config.advertise} is not a host name or an IP address")
    if config.external_url and not is_http_url(config.external_url):
        raise SettingError(f"--external-url {config.external_url} is not a URL such as https://s3.example.org")
    for host in filter(None, (*config.domains, urlsplit(config.external_url).hostname)):
        if config.site_of(host) is not None:
            raise SettingError(f"{host} lies in the --website-domain; give the websites a domain of their own")


def _disk_keys() -> DiskKeys | None:
    """
    The disk keys, or None.  `dfs serve` passes them on, so that the gateway can read encrypted disks itself.  It works
    without them too.
    """
    with suppress(WrongKey):
        if path := os.environ.get(DISK_KEY_FILE.name):
            return DiskKeys.read(RealDisk(), path)
    return None


def makeService(options: Options) -> IService:
    from twisted.internet import reactor  # noqa: PLC0415 - importing it installs the reactor

    install_monotonic(reactor)
    spare_garbage_collector(reactor)
    gateway = build(options, serving_runtime(reactor))
    reload_on_hangup(reactor, gateway.reload)
    return gateway


def build(
    options: Options, runtime: Runtime, end: Callable[[str], None] | None = None, files: OpenFiles | None = None
) -> Gateway:
    """Build the gateway's service, for twistd and for `dfs serve`.  ``end`` and ``files`` are not used: a gateway never
    ends by itself, and keeps no file open for long.
    """
    keep_freed_memory()
    release_when_idle(runtime.reactor)
    found = options.certificate
    if found is not None:
        found.keep_fresh(runtime)
    reactor: Any = runtime.reactor  # a SharedReactor wherever the ledger is shared
    gateway = Gateway(options.config, runtime, found, options.ledger, lambda: float(reactor.waited))
    gateway.services.http.collect = Collector(reactor).soon
    return gateway

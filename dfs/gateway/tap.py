"""``twistd dfs-s3``: options, the checks before the start, the service."""

from __future__ import annotations

import os
import re
import socket
from ssl import SSLContext
from urllib.parse import urlsplit

from twisted.application.service import IService

from dfs.disk.errors import DiskError
from dfs.disk.real import RealDisk
from dfs.gateway import certificate
from dfs.gateway.server import Gateway
from dfs.gateway.services import GatewayConfig
from dfs.protocol.errors import DFSError
from dfs.protocol.security.keys import read_key_file
from dfs.runtime.clock import install_monotonic
from dfs.runtime.daemon import DaemonOptions, setting_flags, spare_garbage_collector
from dfs.runtime.errors import SettingError
from dfs.runtime.listening import check_port_free
from dfs.runtime.options import LOG_FORMAT, META, PATIENCE, REPLICATION
from dfs.runtime.owners import warn_of_open_key
from dfs.runtime.real import serving_runtime
from dfs.runtime.settings import Settings

DEFAULT_LISTEN = "tcp:9000:interface=127.0.0.1"
HOST = r"[\w-]{1,63}(\.[\w-]{1,63})*"


class Options(DaemonOptions):
    """The command line of ``twistd dfs-s3``."""

    program = "dfs-s3"
    synopsis = "[options]"
    longdesc = "A gateway: serves a cluster by the S3 API, with a web console and metrics."
    optParameters = [
        ["key-file", None, None, "The cluster's key file; default: DFS_KEY_FILE."],
        ["listen", None, None, f"Where to serve HTTP; default: {DEFAULT_LISTEN}, and nowhere with --https."],
        ["https", None, None, "Where to serve HTTPS, as in tcp:9443."],
        ["cert", None, None, "PEM file of the certificate and its chain; without it one is made in --data."],
        ["cert-key", None, None, "PEM file of the certificate's key; default: the file of --cert."],
        ["data", None, None, "Folder for the certificate that the gateway makes."],
        ["domain", None, None, "Serve BUCKET.DOMAIN as well as DOMAIN/BUCKET."],
        ["external-url", None, None, "The address that clients use, where a proxy stands in between."],
        ["config", None, None, "TOML file of settings."],
        *setting_flags((META, REPLICATION, PATIENCE, LOG_FORMAT)),
    ]

    def check(self, settings: Settings) -> None:
        if not settings[META]:
            raise SettingError("no metadata servers are named: give --meta host:port,... or set DFS_META")
        self.config = config = GatewayConfig(
            meta=tuple(map(str, settings[META])),
            key=self._cluster_key(),
            listen=self["listen"] or ("" if self["https"] else DEFAULT_LISTEN),
            https=self["https"] or "",
            domain=(self["domain"] or "").lower(),
            external_url=(self["external-url"] or "").rstrip("/"),
            replication=settings[REPLICATION],
            patience=settings[PATIENCE],
        )
        if config.domain and not re.fullmatch(HOST, config.domain):
            raise SettingError(f"--domain {config.domain} is no host name; write it as in s3.example.org")
        if not re.fullmatch(rf"(https?://({HOST}|\[[0-9a-f:]+\])(:\d+)?(/[^?#]*)?)?", config.external_url):
            raise SettingError(f"--external-url {config.external_url} is no address like https://s3.example.org")
        for description in filter(None, (config.listen, config.https)):
            if not description.startswith(("tcp:", "tcp6:")):
                raise SettingError(f"cannot listen at {description}; write it as in {DEFAULT_LISTEN}")
            check_port_free(description)
        self.tls = self._tls(config)

    def _cluster_key(self) -> bytes:
        self["key-file"] = self["key-file"] or os.environ.get("DFS_KEY_FILE")
        path = os.path.abspath(*self.required("key-file"))
        try:
            key = read_key_file(RealDisk(), path)
        except (DFSError, DiskError) as error:
            raise SettingError(f"--key-file: {error}") from None
        warn_of_open_key(path)
        return key

    def _tls(self, config: GatewayConfig) -> SSLContext | None:
        if not config.https:
            if self["cert"] or self["cert-key"]:
                raise SettingError("a certificate needs a port for HTTPS: add --https tcp:9443")
            return None
        if self["cert"] or self["cert-key"]:
            return certificate.load(self.required("cert")[0], self["cert-key"] or self["cert"])
        if not self["data"]:
            raise SettingError("--https needs --cert FILE, or --data FOLDER for a certificate that is made there")
        hosts = ["localhost", "127.0.0.1", "::1", socket.gethostname(), urlsplit(config.external_url).hostname]
        hosts += [config.domain, f"*.{config.domain}"] if config.domain else []
        return certificate.load(*certificate.self_signed(os.path.abspath(self["data"]), filter(None, hosts)))


def makeService(options: Options) -> IService:
    from twisted.internet import reactor

    install_monotonic(reactor)
    spare_garbage_collector(reactor)
    return Gateway(options.config, serving_runtime(reactor), options.tls)

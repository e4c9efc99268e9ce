"""Runs the reverse proxies of doc/proxy.md with the blocks of that page.

Only names, ports and paths are replaced.  What is added keeps each proxy in its folder and on its loopback address,
with no admin endpoint, automatic HTTPS, update check or telemetry.
"""

import os
import re
import shutil
from pathlib import Path

from attrs import frozen

ROOT = Path(__file__).parents[3]
UNPACKED = ROOT / ".build" / "proxies"  # by tools/extras.py
TRAEFIK = ROOT / ".build" / "traefik" / "bin"
PORT = 8443


@frozen
class Site:
    """Where a proxy listens, and what it stands in front of.  ``gateway`` is HOST:PORT."""

    folder: Path
    host: str
    gateway: str
    certificate: str
    key: str

    def blocks(self, heading: str) -> list[str]:
        """The blocks of code under a heading of the page, for this site."""
        section = (ROOT / "doc" / "proxy.md").read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
        for theirs, ours in (
            ("127.0.0.1:9000", self.gateway),
            ("s3.example.org", self.host),
            ("listen 443", "listen :443"),
            (":443", f"{self.host}:{PORT}"),
            ("/etc/ssl/s3.pem", self.certificate),
            ("/etc/ssl/s3.key", self.key),
            ("/etc/ssl", str(self.folder)),
            ("/etc/traefik", str(self.folder)),
        ):
            section = section.replace(theirs, ours)
        return re.findall(r"^```\w+\n(.*?)^```", section, re.MULTILINE | re.DOTALL)

    def write(self, name: str, text: str) -> str:
        (self.folder / name).write_text(text)
        return str(self.folder / name)


def find(program: str) -> str | None:
    folders = [UNPACKED / "usr" / "sbin", UNPACKED / "usr" / "bin", TRAEFIK, os.environ["PATH"], "/usr/sbin"]
    return shutil.which(program, path=os.pathsep.join(map(str, folders)))


def environment(site: Site) -> dict[str, str]:
    libraries = os.pathsep.join(map(str, UNPACKED.glob("usr/lib/*-linux-*")))
    return {"HOME": str(site.folder), "LD_LIBRARY_PATH": libraries}


def _caddy(site: Site) -> list[str]:
    (block,) = site.blocks("Caddy")
    options = f"{{\nadmin off\nauto_https off\nocsp_stapling off\ndefault_sni {site.host}\n}}\n"
    start = f"https://{site.host}:{PORT} {{\nbind {site.host}\ntls {site.certificate} {site.key}"
    config = site.write("Caddyfile", options + block.replace(f"{site.host} {{", start))
    return ["run", "--adapter", "caddyfile", "--config", config]


def _nginx(site: Site) -> list[str]:
    (block,) = site.blocks("nginx")
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    folders = "".join(f"{kind}_temp_path {site.folder}/{kind};\n" for kind in kinds)
    options = f"daemon off;\nmaster_process off;\npid {site.folder}/nginx.pid;\nevents {{}}\n"
    return ["-e", "stderr", "-c", site.write("nginx.conf", f"{options}http {{\naccess_log off;\n{folders}{block}}}\n")]


def _traefik(site: Site) -> list[str]:
    static, dynamic = site.blocks("Traefik")
    pair = f"{{certFile: {site.certificate}, keyFile: {site.key}}}"
    default = f"  stores: {{default: {{defaultCertificate: {pair}}}}}\n"  # a client of an IP address sends no SNI
    site.write("dfs.yml", dynamic + default)
    options = "global:\n  checkNewVersion: false\n  sendAnonymousUsage: false\n"
    return [f"--configFile={site.write('traefik.yml', options + static)}"]


def _haproxy(site: Site) -> list[str]:
    (block,) = site.blocks("HAProxy")
    site.write("s3-with-key.pem", Path(site.certificate).read_text() + Path(site.key).read_text())
    return ["-db", "-f", site.write("haproxy.cfg", f"global\n    maxconn 100\n{block}")]


ARGUMENTS = {"caddy": _caddy, "nginx": _nginx, "traefik": _traefik, "haproxy": _haproxy}
"""By program: writes its configuration for a site, and returns its arguments."""

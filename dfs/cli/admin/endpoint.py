"""Chooses the gateway that a user should use, and saves the certificates with which S3 clients trust it."""

import os
import socket
import ssl
import sys
from contextlib import suppress
from shlex import quote
from typing import Any

from attrs import frozen

from dfs.client import logins
from dfs.client.api import Client
from dfs.runtime.container import platform
from dfs.runtime.interfaces import Runtime


@frozen
class Endpoint:
    """A gateway's URL, and the certificate files for it.  Each field is "" if there is none.

    :ivar authority: the file of the cluster's certificate authority.
    :ivar bundle: a file with that and the system's authorities, so that it also suits other certificates.
    """

    url: str = ""
    authority: str = ""
    bundle: str = ""

    def exports(self) -> list[str]:
        """Return the `export` lines that point S3 clients at this gateway.  In a container the bundle is left out,
        because the owner's shell cannot see its files.
        """
        lines = [f"export AWS_ENDPOINT_URL={quote(self.url)}"] if self.url else []
        return [*lines, f"export AWS_CA_BUNDLE={quote(self.bundle)}"] if self.bundle and not platform() else lines


def is_here(gateway: dict[str, Any]) -> bool:
    """Whether a gateway runs on this machine.  A gateway of `dfs serve` is named after its advertised host."""
    host = gateway["name"].rpartition(":")[0]
    with suppress(UnicodeError, OSError):
        family, _, _, _, address = socket.getaddrinfo(host, 0)[0]
        with socket.socket(family) as probe:
            probe.bind(address)
        return True
    return False


def best_url(status: dict[str, Any]) -> str:
    """Choose a gateway's URL: one on this machine, by HTTP if it serves that; else any, by HTTPS if it serves that. ""
    if there is none.
    """
    alive = [each for each in status["gateways"] if each["state"] == "alive"]
    here = [each["local_url"] for each in alive if each["local_url"] and is_here(each)]
    urls = here or sorted((each["url"] for each in alive), key=lambda url: "//127." in url)
    return str(urls[0]) if urls else ""


async def find_endpoint(client: Client, runtime: Runtime, known_url: str = "") -> Endpoint:
    """Choose a gateway, and save the cluster's certificate authority if a gateway serves HTTPS.

    :param known_url: that of a local cluster's gateway.
    """
    status = await client.monitor.status()
    url = known_url or best_url(status)
    if not any(each["url"].startswith("https:") for each in status["gateways"]):
        return Endpoint(url)
    base = logins.path_of(bytes.fromhex(status["cluster_id"])).removesuffix(".login")
    authority = f"{base}.authority.pem"
    bundle = f"{base}.bundle.pem" if url.startswith("https:") else ""
    try:
        await runtime.threads.run(_save, await client.monitor.authority(), authority, bundle)
    except OSError as error:
        print(f"dfs: cannot save the certificate authority in {authority}: {error.strerror}", file=sys.stderr)
        return Endpoint(url)
    return Endpoint(url, authority, bundle)


def _save(certificates: bytes, authority: str, bundle: str) -> None:
    contents = {authority: certificates}
    if bundle:
        system = ssl.create_default_context().get_ca_certs(binary_form=True)
        contents[bundle] = certificates + "".join(map(ssl.DER_cert_to_PEM_cert, system)).encode()
    os.makedirs(os.path.dirname(authority), mode=0o700, exist_ok=True)
    for path, content in contents.items():
        with open(f"{path}.{os.getpid()}", "wb") as file:
            file.write(content)
        os.replace(file.name, path)

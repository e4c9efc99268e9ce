"""Finds the default cluster in the file that `dfs cluster up` writes."""

import fcntl
import os
import socket
from collections.abc import Mapping
from typing import Any

from dfs.codec.text import text_of
from dfs.runtime.errors import SettingError
from dfs.runtime.settings import parse_toml

DEFAULT_FOLDER = "dfs-cluster"
"""Of the cluster that belongs to the current folder."""

CLUSTER_FILE = "cluster.toml"

KEY_FILE = "cluster.key"

ROTATION_SUFFIX = ".tmp"
"""Of the draft with which `dfs key` replaces a key or a login.  `dfs serve` may meanwhile write one with ".new"."""


def read_cluster_file(folder: str) -> dict[str, Any] | None:
    """Read the cluster.toml in ``folder``, or return None if there is none.  Blocks; raises SettingError."""
    path = os.path.join(folder, CLUSTER_FILE)
    try:
        with open(path, "rb") as file:
            return parse_toml(text_of(file.read(), has_notes=True))
    except FileNotFoundError:
        return None
    except (OSError, ValueError) as error:  # not UTF-8, or not TOML
        raise SettingError(f"cannot read {path}: {error}") from error


def meta_addresses(folder: str, document: dict[str, Any]) -> list[str]:
    """
    The addresses of the metadata servers in the cluster file of ``folder``.  Blocks; raises SettingError as
    :func:`check_own` does.
    """
    nodes = [node for node in document.get("node", []) if node.get("kind") == "meta"]
    return check_own(folder, {str(node.get("name")): str(node["address"]) for node in nodes})


def gateway_url(document: dict[str, Any] | None) -> str:
    """The URL of the gateway in a cluster file, or "" if it has none."""
    address = document.get("gateway") if document else None
    return f"http://{address}".replace("//0.0.0.0:", "//127.0.0.1:") if address else ""


def check_own(folder: str, nodes: Mapping[str, str]) -> list[str]:
    """Check that the metadata servers at these addresses run from this folder, and return the addresses.  Blocks.
    Raises SettingError if servers of another folder run there: a copy of a cluster must not change the original.
    """
    strangers = [address for name, address in nodes.items() if _is_stranger(folder, name, address)]
    if strangers:
        raise SettingError(
            f"the server at {strangers[0]} belongs to another folder, and {folder} is a copy of that folder: use the "
            "original, or stop its cluster before you start this one"
        )
    return list(nodes.values())


def _is_stranger(folder: str, name: str, address: str) -> bool:
    """Whether another program listens at a node's port.  The node's own process would hold its folder's lock."""
    if is_free(port := int(address.rpartition(":")[2])):
        return False
    try:
        descriptor = os.open(os.path.join(folder, name, "data", "LOCK"), os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return False  # it never ran here, or is another user's: nothing tells
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError:
        return False
    finally:
        os.close(descriptor)
    return not is_free(port)  # the node may have ended since the first look


def is_free(port: int) -> bool:
    """Whether nobody listens on a port of 127.0.0.1 now."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True

"""Finds the default cluster in the file that `dfs cluster up` writes, and has the names that `dfs serve` gives to
disks.
"""

from __future__ import annotations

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
BESIDE_MINIO = ".dfs"  # the folder for dfs on a drive of MinIO, which takes any other one for a bucket
DISK_FILE = "disk.json"
"""In each disk of `dfs serve`."""

CHUNKS = "chunks"
METADATA = "metadata"
"""The folders of such a disk's chunk server and member, if it has them."""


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


# ---- the names that `dfs serve` gives: the disk nas-2 of the machine nas has the member nas-2.m1


def member_name(disk: str, number: int) -> str:
    return f"{disk}.m{number}"


def disk_of(member: str) -> str:
    """The name of a member's disk, or "" for a member that `dfs serve` did not make."""
    disk, _, number = member.rpartition(".m")
    return disk if number.isdecimal() else ""


def number_of(member: str) -> int:
    """How many members `dfs serve` has made on a member's disk, up to this one.  0 if it did not make this one."""
    return int(member.rpartition(".m")[2]) if disk_of(member) else 0


def disk_path(folder: str) -> str:
    """The folder that `dfs serve` was given, from the folder that a chunk server or a member has in it."""
    path, _, name = folder.rpartition("/")
    return (path or "/") if name in (CHUNKS, METADATA) else folder


def metadata_disk_name(machine: str, number: int, is_of_witness: bool = False) -> str:
    return f"{machine}-{'witness' if is_of_witness else 'ssd'}{number}"


def is_metadata_disk(disk: str) -> bool:
    """Whether a disk name belongs to `dfs serve --metadata` or `--witness`.  Such a disk has no chunk server."""
    return disk.rpartition("-")[2].startswith(("ssd", "witness"))


def is_witness(disk: str) -> bool:
    """Whether a disk name belongs to `dfs serve --witness`: the metadata disk of a machine that stores no files."""
    return disk.rpartition("-")[2].startswith("witness")


def machine_of(disk: str) -> str:
    """The name of the machine on which a disk was first used."""
    return disk.rpartition("-")[0]

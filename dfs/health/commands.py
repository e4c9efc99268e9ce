"""Completes the commands that must be typed on one machine, for the way in which that machine runs.  Pure.

Each `dfs serve` names all folders of the machine and its disk key, and can be typed beside the one that runs there.
Other commands need only the flags by which the reader found the cluster; see :meth:`Advice.lines`.
"""

from dfs.health.answer import Advice
from dfs.health.layout import Disk, Layout, Member
from dfs.health.words import joined
from dfs.protocol.messages import ServeLine
from dfs.runtime.container import CONTAINER, POD
from dfs.runtime.disk_names import is_metadata_disk

UNKNOWN_KEY_FILE = "KEY_FILE"
BESIDE_SERVE = (
    "Type the command as the user who runs `dfs serve`. If dfs is a service, any user who may use sudo can type it. "
    "You need not stop dfs."
)
PLACES = {CONTAINER: "in the container on {}", POD: "in the pod {}"}


def line_of(layout: Layout, host: str) -> ServeLine:
    """The folders and flags of `dfs serve` on a machine, as far as the cluster knows them.  It does not know the disk
    key's path.
    """
    members = [member for member in layout.members if member.host == host]
    disks = layout.machines.get(host, [])
    servers: list[Disk | Member] = [*disks, *members]
    return ServeLine(
        machine=layout.machine_name(host),
        disks=tuple(dict.fromkeys(disk.path for disk in disks if disk.path)),
        metadata=next((each.path for each in members if is_metadata_disk(each.disk) and each.path), ""),
        disk_key_file=UNKNOWN_KEY_FILE if any(each.is_encrypted for each in servers) else "",
        platform=layout.platform(host),
    )


def run_this(line: ServeLine) -> str:
    """The end of a sentence that says where a command is typed."""
    return f"run this {PLACES.get(line.platform, 'on {}').format(line.machine)}"


def recover(line: ServeLine, purpose: str, reason: str, base: str = "") -> Advice:
    """Advise `dfs serve --recover`.

    :param purpose: the beginning of a sentence, such as "To go on".
    :param base: the folder for --from, or "".
    """
    return _serve(line, purpose, reason, "--recover", *_from(base))


def read_only(line: ServeLine, purpose: str, base: str = "") -> Advice:
    """Advise `dfs serve --read-only`.  Its port is private, because it may accept keys that were revoked since."""
    ports = "--gateway", "127.0.0.1:0", "--https", "off"
    reason = "It changes nothing on the disks, and prints its address."
    return _serve(line, purpose, reason, "--read-only", *_from(base), *ports)


def discard(line: ServeLine, purpose: str, reason: str, folder: str) -> Advice:
    """Advise `dfs meta discard`, which asks the `dfs serve` of the folder's machine."""
    return Advice(f"{purpose}, {run_this(line)}.", reason, (("dfs", "meta", "discard", folder),))


def _from(base: str) -> tuple[str, ...]:
    return ("--from", base) if base else ()


def _serve(line: ServeLine, purpose: str, reason: str, *flags: str) -> Advice:
    reason = joined(reason, BESIDE_SERVE)
    words = ["dfs", "serve", *flags, *line.disks]
    if line.metadata:
        words += ["--metadata" if line.disks else "--witness", line.metadata]
    if line.disk_key_file:
        words += ["--disk-key-file", line.disk_key_file]
    if line.disk_key_file == UNKNOWN_KEY_FILE:
        reason = joined(reason, f"The disks are encrypted: replace {UNKNOWN_KEY_FILE} by the file with their disk key.")
    return Advice(f"{purpose}, {run_this(line)}.", reason, (tuple(words),))

"""A second machine for the mounts, behind a link of 1 Gbit/s with round trips of 0.3 ms."""

import os
import shlex
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from bench.lab.disks import run
from bench.lab.network import Network, address
from bench.sides.side import Side

SERVERS = 1
CLIENTS = 2
FIRST_SIDE = 11


class SecondMachine:
    """Puts this program on one host of a :class:`Network`, and mounts on another.  Make it after
    :func:`enter_own_network`, and before any thread or server.  Needs root.

    A mount there has its own /run and /dev/shm, and sees neither the disks of its system nor its processes in /proc.
    So it shares no memory and no file with the servers.  It still sees the programs that use it, as on a real machine.
    Its folder appears on both hosts.

    :param folder: for the mounts' folders.
    """

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self._network = Network(folder, cleanup)
        with open(self._network.path_of(SERVERS), "rb") as namespace:
            os.setns(namespace, os.CLONE_NEWNET)

        self._shared = folder / "mounts"
        self._shared.mkdir()
        run("mount", "--bind", "--make-shared", self._shared, self._shared)
        cleanup.callback(run, "umount", "--lazy", self._shared)

    def connect(self, sides: Sequence[Side]) -> None:
        """Give each system an address on the link.  Call it before they begin."""
        for number, side in enumerate(sides, FIRST_SIDE):
            side.hosts = [address(number)]
            run("ip", "address", "add", f"{address(number)}/32", "dev", "lo")

    def mount(self, side: Side, name: str, flags: Sequence[str]) -> Path:
        """Mount a system there.  Unmount it before any system ends, because it keeps all emulated disks in use."""
        (folder := self._shared / name).mkdir()
        hidden = ["/run", "/dev/shm", *side.disks[0], *(f"/proc/{pid}" for pid in side.pids())]
        hiding = [shlex.join(["mount", "-t", "tmpfs", "none", each]) for each in hidden]
        command = [
            *self._network.on(CLIENTS),
            *("unshare", "--mount", "--propagation=unchanged"),
            *("sh", "-c", " && ".join([*hiding, 'exec "$@"']), "sh"),
            *side.remote_mount_command(str(folder)),
            *flags,
        ]
        return side.mount_by(command, folder)

"""The interfaces through which `dfs serve` starts and stops its servers.  The command's launcher provides them, and so
does the simulator.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from attrs import define

from dfs.runtime.supervisor import ExitCause

MIRROR = "dfs-mirror"

FURTHER_GATEWAY = "gateway."
"""With a number, the name of a further gateway process. No disk or member can have such a name."""

STOP_TIMEOUT = 15.0
"""Seconds that a server gets to stop in order."""

EXIT_TIMEOUT = 50.0
"""Seconds after SIGTERM or Ctrl-C by which `dfs serve` has ended, whatever hangs. Its systemd unit waits 60."""


@define
class Start:
    """One run of a server, from its start to its end.  ``exit_message`` and ``exit_cause`` say why it has ended.

    :ivar host: the name of the process that runs it.
    :ivar is_stopping: its host has received the order to stop it.
    :ivar lacked_memory: the kernel has killed its host for that.
    """

    number: int
    name: str
    host: str
    is_stopping: bool = False
    has_ended: bool = False
    exit_message: str = ""
    lacked_memory: bool = False
    exit_cause: ExitCause = ExitCause.OTHER


class ILauncher(Protocol):
    def start(self, name: str, plugin: str, arguments: Sequence[str], requires: str = "") -> Start:
        """Start a server with these arguments for its twistd plugin.  Does not wait.

        :param requires: a path that must exist, or the server does not start.
        """

    def stop(self, start: Start) -> None:
        """Ask the server to stop in order."""

    def members_moved(self, start: Start, addresses: Mapping[str, str]) -> None:
        """Tell a member, a chunk server or a gateway where the members are now, by name."""

    def kill_host(self, start: Start) -> None:
        """End the server at once, and those that share its process."""

    def poll(self) -> None:
        """Find out which servers are stopping or have exited, and record that in their :class:`Start`."""


class IKeyFile(Protocol):
    """The cluster's key as a file that lies on none of the disks."""

    path: str

    def put(self, key: bytes) -> None: ...

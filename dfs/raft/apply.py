"""Applies committed entries to the state machine, one call at a time, and passes its answers back.

The core hands out at most two batches that are not yet applied, so this queue is
bounded.  A failure of the state machine is final for the node.
"""

from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from dfs.raft.interfaces import Command, IStateMachine
from dfs.raft.messages import Entry, EntryKind
from dfs.runtime.concurrency import when
from dfs.runtime.interfaces import ISerialExecutor


class Applier:
    """
    Applies committed entries to the state machine, on its executor.  Used on the reactor thread.

    :param applied: called with each batch and the answers of its commands, in order.
    :param failed: called with the Failure of the state machine.
    """

    def __init__(
        self,
        executor: ISerialExecutor,
        machine: IStateMachine,
        applied: Callable[[tuple[Entry, ...], dict[int, bytes]], None],
        failed: Callable[[Failure], None],
    ) -> None:
        self.machine = machine
        self._executor = executor
        self._applied = applied
        self._failed = failed
        self.stopped = False

    def apply(self, entries: tuple[Entry, ...]) -> None:
        """Queue a batch of committed entries, to be applied as one transaction after all earlier ones."""
        commands = [
            Command(entry.index, entry.term, entry.payload)
            for entry in entries
            if entry.kind is not EntryKind.CONFIGURATION
        ]
        when(
            self._executor.run(_apply, self.machine, commands),
            lambda answers: self._answered(answers, entries, commands),
            self._failed,
        )

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        """Call ``function`` on the state machine's executor, after the calls that are queued already."""
        return self._executor.run(function, *arguments)

    @property
    def is_idle(self) -> bool:
        """Whether the state machine's executor has no queued or running call."""
        return not self._executor.depth

    def _answered(self, answers: list[bytes], entries: tuple[Entry, ...], commands: list[Command]) -> None:
        if not self.stopped:
            self._applied(entries, {command.index: answer for command, answer in zip(commands, answers, strict=True)})


def _apply(machine: IStateMachine, commands: list[Command]) -> list[bytes]:
    return machine.apply(commands) if commands else []

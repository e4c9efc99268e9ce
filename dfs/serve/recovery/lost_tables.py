"""Rebuilds the metadata tables automatically when no member has any, by replaying the log onto the latest backup.

See doc/adr/damaged-tables.md.  The work is that of `--recover`, without the steps that can lose a change.
"""

from collections.abc import Callable

from dfs.protocol.values import NodeState
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import Runtime
from dfs.serve.machine import Machine
from dfs.serve.plan import host_of
from dfs.serve.reconciler import Reconciler
from dfs.serve.recovery import recover
from dfs.serve.servers import Servers

ANSWER_TIMEOUT = 3.0
"""Seconds in which a member that has tables may still answer."""

STALE_AFTER = 30.0
"""Seconds in which a member that answers with tables must lead or catch up.  After them its tables may be too old."""

# Seconds until the next try.  They double, because each try may search all files for a backup.
FIRST_DELAY = 30.0
MAX_DELAY = 86_400.0


class LostTables:
    """Decides when to replay the log onto the backup, and retries with exponential backoff.

    :ivar obstacle: why the last try has failed, or "".
    """

    def __init__(
        self, machine: Machine, servers: Servers, reconciler: Reconciler, runtime: Runtime, log: Callable[[str], None]
    ) -> None:
        self._machine = machine
        self._servers = servers
        self._reconciler = reconciler
        self._runtime = runtime
        self._log = log
        self.obstacle = ""
        self._logged: set[str] = set()
        self._elsewhere: tuple[str, ...] = ()  # the chunk servers of other machines, as the last leader knew them
        self._tried_with: frozenset[str] = frozenset()
        self._not_before: float | None = None
        self._delay = FIRST_DELAY
        self._may_help = True
        self._free_before: dict[str, int] = {}  # by member, the free bytes before the last try
        self._applied: dict[str, int] = {}  # by member that has tables
        self._applied_at = 0.0

    @property
    def is_at_work(self) -> bool:
        """Whether all members here have found damage, and waiting may still bring the service back."""
        return self._may_help and set(self._damaged().values()) == {True}

    async def poll(self) -> bool:
        """Try to rebuild the tables, if no member can lead without that and a try is due.  Call it after each round of
        the reconciler.  Returns whether it has made a try.
        """
        machine = self._machine
        servers = self._servers
        view = self._reconciler.view
        clock = self._runtime.reactor
        if view is not None:
            alive = (node.address for node in view.nodes.values() if node.state is not NodeState.DEAD)
            self._elsewhere = tuple(address for address in alive if host_of(address) != machine.host)
            servers.restarts.clear()
            self._applied = {}
            self._forget(may_help=True)
            return False

        status = self._reconciler.status
        answering = status.answering if status else set()
        applied = status.applied if status else {}
        if self._may_lead(applied):
            self._forget(may_help=False)
            return False

        # A member that is silent may still open its tables, unless it has ended or keeps restarting.
        damaged = self._damaged()
        silent = damaged.keys() - answering
        is_opening = any(not servers.exit_message(name) and servers.restarts[name] < 2 for name in silent)
        has_found_damage = any(damaged[name] for name in damaged.keys() - applied.keys())
        if is_opening or not has_found_damage:
            return False

        # A failed try is repeated early when a member or a disk has returned, or when space was freed.
        present_disks = [record.name for disk, record in machine.in_use() if disk.is_present]
        present = frozenset((*answering, *present_disks))
        if self._not_before is None or not present <= self._tried_with:
            self._not_before = clock.seconds() + ANSWER_TIMEOUT
            self._tried_with = self._tried_with | present
        free = self._free()
        has_more_space = any(free.get(name, 0) > 2 * before for name, before in self._free_before.items())
        if clock.seconds() < self._not_before and not has_more_space:
            return False

        self._free_before = free
        await self._try_replay()
        return True

    async def _try_replay(self) -> None:
        """Try once to rebuild the tables from the backup and the log, and schedule the next try."""
        machine = self._machine
        clock = self._runtime.reactor
        try:
            done = await recover.replay_by_itself(
                machine, self._servers, self._runtime, self._elsewhere, self._log_once
            )
            self.obstacle = ""
            self._may_help = bool(done)
            if done:
                self._log(done)
        except CommandFailed as failure:
            self.obstacle = failure.message

        self._servers.is_terse = True
        self._servers.restarts.clear()
        self._not_before = clock.seconds() + self._delay
        self._delay = min(MAX_DELAY, 2 * self._delay)

    def _may_lead(self, applied: dict[str, int]) -> bool:
        """Whether a member that has tables leads, or may soon.  In a cluster of two members either has every change,
        and so may always lead.
        """
        status = self._reconciler.status
        now = self._runtime.reactor.seconds()
        if not applied.items() <= self._applied.items() or (status and status.leader in applied):
            self._applied_at = now
        self._applied |= applied  # a try restarts them, which is no progress
        return bool(applied) and (self._reconciler.has_pair or now - self._applied_at < STALE_AFTER)

    def _free(self) -> dict[str, int]:
        """The free bytes on the disk of each member, or 0 if it is full."""
        return {
            record.member: 0 if disk.contents.is_full else disk.contents.space.writable
            for disk, record in self._machine.in_use()
            if record.member and disk.contents and disk.contents.space
        }

    def _damaged(self) -> dict[str, bool]:
        """For each member that can run here, whether it has found damage."""
        machine = self._machine
        return {
            record.member: disk.contents.has_damaged_tables
            for disk, record in machine.in_use()
            if disk.contents and disk.is_present and not disk.problem and machine.has_current_member(record)
        }

    def _log_once(self, message: str) -> None:
        if message not in self._logged:
            self._logged.add(message)
            self._log(message)

    def _forget(self, may_help: bool) -> None:
        self.obstacle = ""
        self._not_before = None
        self._delay = FIRST_DELAY
        self._tried_with = frozenset()
        self._may_help = may_help
        self._servers.is_terse = False
        self._logged.clear()
        self._free_before.clear()

"""One simulated member: the real Raft core, and a short version of what :mod:`dfs.raft.node` does for it.

The order is that of production: messages that may leave at once; one transaction for each Ready, several Readys in
flight, one sync at a time; then the messages that had to wait; then ``persisted``.  Between any two of these steps the
process may die: ``dies_before`` names the step before which it will.
"""

from collections.abc import Callable
from random import Random
from typing import Any, Protocol

from attrs import define, evolve, frozen

from dfs.raft.core import HardState, Outgoing, RaftCore, Ready, Role, SnapshotMark
from dfs.raft.membership import decode_configuration
from dfs.raft.messages import Entry, SnapshotPiece, SnapshotProgress, SnapshotReply
from dfs.raft.test.simulator.checks import Checker, Seen
from dfs.raft.test.simulator.clock import TICK, Clock
from dfs.raft.test.simulator.disk import Disk
from dfs.raft.test.simulator.machine import StateMachine, decode
from dfs.raft.test.simulator.network import Network, Packet
from dfs.raft.test.simulator.plan import Plan


class Requester(Protocol):
    """A client that waits for a proposal or a read; ``ticket`` is what it gave with the request."""

    def answered(self, ticket: int, position: int) -> None:
        """It is done: the position of the command, or the length of the list."""

    def unknown(self, ticket: int) -> None:
        """Nobody knows what came of it, or it was a read and must be asked again."""


class GroupContext(Protocol):
    """What all members use."""

    clock: Clock
    chance: Random
    plan: Plan
    network: Network
    checker: Checker

    def note(self, *what: object) -> None:
        """One event for the trace."""

    def died(self, name: str) -> None:
        """A member's process ended."""


@frozen
class Compaction:
    """A request to the disk to drop old entries, in order with the writes; ``configuration`` counts as of ``index``."""

    index: int
    configuration: bytes


type Item = Ready | Compaction


class Executor:
    """Writes to the disk: one sync at a time, while the next writes gather.

    :ivar syncing: what the present sync covers.
    :ivar began: when it began.
    """

    def __init__(self, member: Member) -> None:
        self._member = member
        self._queue: list[Item] = []
        self.syncing: list[Item] = []
        self.began = 0

    def submit(self, item: Item) -> None:
        """Write something, after everything before it."""
        self._queue.append(item)
        self._begin()

    def latency(self) -> int:
        """How long the disk takes now."""
        member = self._member
        store, draw = member.store, member.group.chance.random
        delay = store.least + int(draw() * (store.spread + 1))
        if member.group.clock.now < member.slow_until:
            delay += int(draw() * member.slowness)
        return delay

    def cut_off(self, share: float) -> None:
        """The process dies: this share of what was being synced has reached the disk."""
        for item in self.syncing[: int(share * (len(self.syncing) + 1))]:
            self._write(item)

    def _begin(self) -> None:
        """Begin a sync if none is under way; what waits for no write of its own passes at once."""
        member, queue = self._member, self._queue
        while queue and not self.syncing:
            first = queue[0]
            if isinstance(first, Ready) and not first.writes:
                del queue[0]
                member.send_all(first.messages_after)
                continue
            batch = member.store.batch
            self.syncing, queue[:batch] = queue[:batch], []
            self.began = member.group.clock.now
            member.group.clock.after(self.latency(), self._done, member.life)
            if member.dies_before and member.dies_at("written"):
                return

    def _write(self, item: Item) -> None:
        member = self._member
        if isinstance(item, Ready):
            member.disk.write(item)
            member.group.checker.synced(member)
        else:
            member.disk.compact(item.index, item.configuration)

    def _done(self, life: int) -> None:
        member = self._member
        if life != member.life:
            return
        batch, self.syncing = self.syncing, []
        for item in batch:
            self._write(item)
        member.group.note("synced", member.name, len(batch), member.disk.last_index)
        self._noticed(batch)

    def _noticed(self, batch: list[Item]) -> None:
        """The loop learns that the disk has a batch."""
        member = self._member
        clock, life = member.group.clock, member.life
        if clock.now < member.paused_until:
            member.when_awake(self._noticed, batch)
            return
        if member.dies_before and member.dies_at("synced"):
            return
        self._begin()
        if life == member.life:
            member.synced(batch)


TRIES = 3
"""A piece is sent so often, an election time-out apart, before the transfer is given up."""


@define
class Stream:
    """A snapshot on its way to one follower."""

    mark: SnapshotMark
    term: int
    state: bytes
    configuration: bytes
    offset: int = 0
    waited: int = 0
    tries: int = 0


class Sender:
    """The leader's transfers, by follower."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self.streams: dict[str, Stream] = {}

    def wanted(self, to: str) -> None:
        """Begin a transfer of the state as it is now."""
        machine, core = self._member.machine, self._member.up
        mark, configuration = SnapshotMark(machine.index, machine.term), core.configuration_at(machine.index)
        stream = Stream(mark, core.term, machine.encode(), configuration)
        self.streams[to] = stream
        core.snapshot_started(to, stream.mark)
        self._send(to, stream)

    def answered(self, sender: str, reply: SnapshotReply) -> None:
        """The follower wants more, has it all, or wants none of it."""
        stream, core = self.streams.get(sender), self._member.up
        if stream is None or reply.index != stream.mark.index:
            return
        stream.waited = stream.tries = 0
        if reply.progress is SnapshotProgress.WANTED:
            if reply.offset <= len(stream.state):
                stream.offset = reply.offset
                self._send(sender, stream)
            return
        del self.streams[sender]
        if reply.progress is SnapshotProgress.INSTALLED:
            core.snapshot_sent(sender, stream.mark)
        else:
            core.snapshot_failed(sender)

    def tick(self) -> None:
        """Send lost pieces again, and give up what gets no answer."""
        core = self._member.up
        for to, stream in list(self.streams.items()):
            if core.role is not Role.LEADER or core.term != stream.term:
                del self.streams[to]
                continue
            stream.waited += 1
            if stream.waited < self._member.plan.config.election_ticks:
                continue
            stream.waited = 0
            stream.tries += 1
            if stream.tries < TRIES:
                self._send(to, stream)
            else:
                del self.streams[to]
                self._member.do("snapshot_failed", to)

    def _send(self, to: str, stream: Stream) -> None:
        end = stream.offset + self._member.store.piece
        piece = SnapshotPiece(
            stream.term, stream.mark.index, stream.mark.term, stream.offset, end >= len(stream.state),
            b"" if stream.offset else stream.configuration, stream.state[stream.offset : end],
        )  # fmt: skip
        self._member.send(to, piece)


class Receiver:
    """A follower's side of a snapshot, until it is installed.

    :ivar ready: the state to install, once no entry is being applied (R39).
    """

    def __init__(self, member: Member) -> None:
        self._member = member
        self._from: tuple[str, SnapshotMark] | None = None
        self._state = self._configuration = b""
        self.ready: StateMachine | None = None

    def received(self, sender: str, piece: SnapshotPiece) -> None:
        """One piece, whose term the core has checked."""
        core = self._member.up
        mark = SnapshotMark(piece.index, piece.mark_term)
        if not core.wants_snapshot(mark):
            too_little = core.needs_snapshot
            self._answer(sender, mark, SnapshotProgress.REFUSED if too_little else SnapshotProgress.INSTALLED)
            return
        if self.ready is not None:
            return
        if self._from != (sender, mark):
            if piece.offset:
                self._answer(sender, mark, SnapshotProgress.WANTED)
                return
            self._from, self._state, self._configuration = (sender, mark), b"", piece.configuration
        if piece.offset == len(self._state):
            self._state += piece.data
            if piece.last:
                self._complete(sender, mark)
                return
        self._answer(sender, mark, SnapshotProgress.WANTED, len(self._state))

    def _complete(self, sender: str, mark: SnapshotMark) -> None:
        state, self._state, self._from = self._state, b"", None
        if not self._member.up.install_snapshot(mark, self._configuration):
            has_it = self._member.up.commit_index >= mark.index
            self._answer(sender, mark, SnapshotProgress.INSTALLED if has_it else SnapshotProgress.REFUSED)
            return
        self.ready, self._from = decode(state), (sender, mark)
        if not self._member.applying:
            self.install()

    def install(self) -> None:
        """Nothing is being applied: switch, if there is something to switch to."""
        if self.ready is None or self._from is None:
            return
        machine, (sender, mark), core = self.ready, self._from, self._member.up
        self.ready = self._from = None
        self._member.installed(machine, self._configuration)
        if self._member.core is core:
            self._answer(sender, mark, SnapshotProgress.INSTALLED)

    def _answer(self, to: str, mark: SnapshotMark, progress: SnapshotProgress, offset: int = 0) -> None:
        self._member.send(to, SnapshotReply(self._member.up.term, mark.index, offset, progress))


BOUNDARIES = ("ready", "sent", "written", "synced", "told", "applied", "saved", "compacted")
"""Where a process can be made to die: a Ready is taken, its early messages are sent, its sync is under way or
done, its late messages are sent, entries are applied, the state machine is synced, the log is compacted."""


class Member:
    """One member.

    :ivar core: None while the process is down.
    :ivar saved: the state machine as a crash would leave it.
    :ivar life: counts its processes.
    :ivar snapshots: how many it has installed.
    :ivar paused_until: until then the process is paused.
    :ivar slow_until: syncs that begin before that take up to ``slowness`` longer.
    """

    def __init__(self, name: str, group: GroupContext, founding: Entry | None) -> None:
        self.name = name
        self.group = group
        self.plan = group.plan
        self.store = group.plan.store
        self.disk = Disk(HardState(1, None), entries=[founding]) if founding is not None else Disk()
        self.machine = self.saved = StateMachine()
        self.seen = Seen()
        self.core: RaftCore | None = None
        self.life = 0
        self.paused_until = 0
        self.slow_until = 0
        self.slowness = 0
        self.dies_before = ""
        self.period = TICK
        self.snapshots = 0
        self._forget()

    def _forget(self) -> None:
        """What only a process knows."""
        self.sender = Sender(self)
        self.receiver = Receiver(self)
        self.executor = Executor(self)
        self._slow = False
        self._missed = 0
        self.applying: list[tuple[Entry, ...]] = []
        self._since_compaction = 0
        self._proposed: dict[int, tuple[int, Requester, int]] = {}
        self._asked: dict[int, tuple[Requester, int]] = {}
        self._confirmed: list[tuple[int, Requester, int]] = []

    @property
    def up(self) -> RaftCore:
        """The core of a process that runs."""
        assert self.core is not None, f"{self.name} is down"
        return self.core

    @property
    def hears(self) -> bool:
        """Whether it is running and not paused."""
        return self.core is not None and self.group.clock.now >= self.paused_until

    # Life

    def start(self) -> None:
        """Start a process from the disk."""
        self.life += 1
        self.machine = self.saved.copy()
        self.seen = Seen()
        self._forget()
        self.core = RaftCore(
            evolve(self.plan.config, me=self.name),
            self.disk.hard,
            self.disk.view(self.store.tail),
            self.group.chance,
            configuration=self.disk.configuration,
            applied=SnapshotMark(self.saved.index, self.saved.term),
            installed=self.disk.incoming,
        )
        self.group.note("starts", self.name)
        self.group.clock.after(int(self.group.chance.random() * self.period), self._tick, self.life)
        self.turn()

    def crash(self) -> None:
        """The process ends; a prefix of what was being synced may have reached the disk."""
        if self.core is None:
            return
        draw = self.group.chance.random
        self.executor.cut_off(draw())
        if draw() < 0.3:
            self.saved = self.machine.copy()  # a killed process leaves what it wrote
        self.core, self.dies_before = None, ""
        self.life += 1
        self.group.note("crashes", self.name)
        self.group.died(self.name)

    @property
    def lacks_tables(self) -> bool:
        """Whether the state machine ends before the log begins."""
        return self.saved.index < self.disk.boundary.index

    def lose_tables(self) -> None:
        """The process ends, and the state machine's store is gone."""
        self.crash()
        self.machine = self.saved = StateMachine()

    def dies_at(self, boundary: str) -> bool:
        """Crash here, if this step was chosen."""
        if self.dies_before != boundary:
            return False
        self.crash()
        return True

    def pause(self, duration: int) -> None:
        """Pause the process: it notices no tick, no message and no answer of the disk."""
        self.paused_until = max(self.paused_until, self.group.clock.now + duration)

    def _tick(self, life: int) -> None:
        if life != self.life:
            return
        clock = self.group.clock
        clock.after(self.period, self._tick, life)
        if clock.now < self.paused_until:
            self._missed += 1
            return
        core = self.up
        if self._missed:
            missed, self._missed = self._missed, 0
            core.stalled(missed)
        executor = self.executor
        if executor.syncing and not self._slow and clock.now - executor.began > self.plan.config.election_ticks * TICK:
            self._slow = True
            core.disk_slow(True)
        core.tick()
        self.turn()
        if self.core is core and core.role is Role.LEADER:
            self._led(core)

    def _led(self, core: RaftCore) -> None:
        """The tick of a leader: its transfers, and whether it is still heard."""
        now, time_out = self.group.clock.now, self.plan.config.election_ticks * self.period
        if now > self.paused_until + 2 * time_out:
            self.group.checker.ticked(self, core, now, time_out + 2 * self.period)
        if self.sender.streams:
            self.sender.tick()

    # Inputs

    def arrive(self, packet: Packet) -> None:
        """A message has come."""
        core = self.core
        if core is None:
            return
        clock = self.group.clock
        if clock.now < self.paused_until:
            self.when_awake(self.arrive, packet)
            return
        self.seen.heard[packet[0]] = clock.now
        core.step(packet[0], packet[2])
        self.turn()

    def when_awake(self, act: Callable[[Any], None], subject: Any) -> None:
        """Handle something once the process is no longer paused, if it is still the same process."""
        clock = self.group.clock
        clock.after(max(self.paused_until - clock.now, 0), self._awake, (self.life, act, subject))

    def _awake(self, subject: tuple[int, Callable[[Any], None], Any]) -> None:
        life, act, what = subject
        if life == self.life:
            act(what)

    def do(self, action: str, *arguments: Any) -> None:
        """Give the core any other input, if the process is running."""
        if self.hears:
            getattr(self.up, action)(*arguments)
            self.turn()

    def propose(self, payload: bytes, requester: Requester | None, ticket: int) -> str | None:
        """Propose one command: '' where it was taken, else who is believed to lead, or None for nobody."""
        core = self.up
        proposed = core.propose([payload])
        if proposed.accepted and requester is not None:
            self._proposed[proposed.first_index] = proposed.term, requester, ticket
        self.turn()
        return "" if proposed.accepted else proposed.leader

    def read(self, number: int, requester: Requester, ticket: int) -> bool:
        """Ask for a linearizable read; whether it was taken."""
        if self.up.read_index(number) is not None:
            return False
        self.group.checker.read_asked(number)
        self._asked[number] = requester, ticket
        self.turn()
        return True

    # What Readys ask for

    def turn(self) -> None:
        """Take all Readys and carry them out."""
        core = self.up
        while (ready := core.take_ready()) is not None:
            self._carry_out(core, ready)
            if self.core is not core:
                return
        self.group.checker.stepped(self, core)

    def _carry_out(self, core: RaftCore, ready: Ready) -> None:
        if ready.entries or ready.committed:
            self.group.checker.ready(self, core, ready)
        if ready.soft_state is not None and ready.soft_state.role is Role.LEADER:
            self.group.checker.stepped(self, core)  # it leads, though it may die before this step ends
        if self.dies_before and self.dies_at("ready"):
            return
        self.send_all(ready.messages_now)
        if self.dies_before and ready.messages_now and self.dies_at("sent"):
            return
        if ready.soft_state is not None:
            self.group.note(self.name, ready.soft_state.role.value, ready.soft_state.term, ready.soft_state.leader)
        if ready.writes or ready.messages_after:
            self.executor.submit(ready)
        if ready.committed and self.core is core:  # it may have died as its sync began
            self._apply(ready.committed)
        if self.core is core:
            self._rest(core, ready)

    def _rest(self, core: RaftCore, ready: Ready) -> None:
        if ready.unknown is not None:
            for index in range(ready.unknown.first, ready.unknown.last + 1):
                self._told(index)
        for number in ready.reads_lost:
            requester, ticket = self._asked.pop(number)
            requester.unknown(ticket)
        for read in ready.reads:
            self.group.checker.read_confirmed(self, read)
            requester, ticket = self._asked.pop(read.id)
            if self.machine.index >= read.index:
                requester.answered(ticket, self.machine.count)
            else:
                self._confirmed.append((read.index, requester, ticket))
        for wanted in ready.entry_reads:
            self.group.clock.after(self.executor.latency(), self._entries_read, (self.life, wanted))
        for snapshot in ready.snapshots_wanted:
            self.sender.wanted(snapshot.member)
        for received in ready.snapshot_messages:
            if isinstance(received.message, SnapshotPiece):
                self.receiver.received(received.sender, received.message)
            else:
                self.sender.answered(received.sender, received.message)
            if self.core is not core:
                return

    def send_all(self, outgoing: tuple[Outgoing, ...]) -> None:
        """Messages of the core, as far as its disk backs them."""
        group = self.group
        for item in outgoing:
            group.checker.sent(self, item.to, item.message)
            group.network.send(self.name, item.to, item.message)

    def send(self, to: str, message: SnapshotPiece | SnapshotReply) -> None:
        """A message of a transfer; it leaves only once the present term is durable."""
        core = self.up
        if self.disk.hard.term == core.term:
            self.group.network.send(self.name, to, message)

    def _told(self, index: int) -> None:
        waiting = self._proposed.pop(index, None)
        if waiting is not None:
            waiting[1].unknown(waiting[2])

    def _entries_read(self, subject: tuple[int, Any]) -> None:
        life, wanted = subject
        if life == self.life:
            self.up.entries_read(wanted.number, self.disk.read(wanted))
            self.turn()

    # The disk

    def synced(self, batch: list[Item]) -> None:
        """The process has learned that these are durable."""
        core = self.up
        last = 0
        for item in batch:
            if isinstance(item, Ready):
                self.send_all(item.messages_after)
                last = item.number if item.writes else last
            elif item.index == self.disk.boundary.index:
                if self.dies_before and self.dies_at("compacted"):
                    return
                core.compacted(self.disk.boundary)
        if self.dies_before and self.dies_at("told"):
            return
        if last:
            core.persisted(last)
        if self._slow and not self.executor.syncing:
            self._slow = False
            core.disk_slow(False)
        self.turn()

    # The state machine

    def _apply(self, entries: tuple[Entry, ...]) -> None:
        self.applying.append(entries)
        if len(self.applying) > 1:
            return
        if not self.store.applying:
            self._applied(self.life)
        else:
            self.group.clock.after(self.store.applying, self._applied_later, self.life)

    def _applied_later(self, life: int) -> None:
        if life != self.life:
            return
        self._applied(life)
        if life == self.life:
            if self.applying:
                self.group.clock.after(self.store.applying, self._applied_later, life)
            self.turn()

    def _applied(self, life: int) -> None:
        """The first batch under way has been applied."""
        core, group = self.up, self.group
        entries = self.applying.pop(0)
        for entry in entries:
            position = self.machine.apply(entry)
            group.checker.applied(self, entry)
            waiting = self._proposed.pop(entry.index, None)
            if waiting is not None:
                term, requester, ticket = waiting
                if term == entry.term:
                    requester.answered(ticket, position)
                else:
                    requester.unknown(ticket)
        group.note("applied", self.name, self.machine.index, self.machine.digest)
        if self.dies_before and self.dies_at("applied"):
            return
        core.applied(entries[-1].index)
        self._release_reads()
        if not self.applying:
            self.receiver.install()
        self._since_compaction += len(entries)
        if self.store.compact_every and self._since_compaction >= self.store.compact_every:
            self._compact(core)

    def _release_reads(self) -> None:
        if self._confirmed:
            waiting, self._confirmed = self._confirmed, []
            for index, requester, ticket in waiting:
                if self.machine.index >= index:
                    requester.answered(ticket, self.machine.count)
                else:
                    self._confirmed.append((index, requester, ticket))

    def _compact(self, core: RaftCore) -> None:
        self._since_compaction = 0
        self.saved = self.machine.copy()
        if self.core is not core or (self.dies_before and self.dies_at("saved")):
            return
        feeds = self.plan.config.message_bytes > 100  # an entry a message is slower than the next snapshot
        index = min(self.saved.index - self.store.trailing, core.keep_from(for_late=feeds) - 1, core.applied_index)
        if index > core.state.log.boundary.index:  # the disk may not have begun anew yet
            self.executor.submit(Compaction(index, core.configuration_at(index)))

    def installed(self, machine: StateMachine, configuration: bytes) -> None:
        """A snapshot has durably become the state machine: tell the core, and whoever waits for what it covers."""
        core = self.up
        self.disk.incoming = decode_configuration(configuration)
        self.machine, self.saved = machine, machine.copy()
        self.snapshots += 1
        self.group.checker.state(self)
        self.group.note("installed", self.name, machine.index, machine.digest)
        if self.dies_before and self.dies_at("saved"):
            return
        for index in [index for index in self._proposed if index <= machine.index]:
            self._told(index)
        core.snapshot_installed(SnapshotMark(machine.index, machine.term))
        self._release_reads()

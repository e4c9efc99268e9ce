"""One metadata server: tables, Raft, links, listening port; started and stopped in order.

Start: lock the folder, open the tables on their executor, start Raft on the same executor, dial the other members,
listen.  Stop: the reverse.  Whatever breaks a promise (a failed sync, corruption, a broken invariant) ends the server
for good: it answers nothing more, and ``on_fatal`` is called with a message that tells the operator what to do.
"""

import shlex
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from attrs import evolve
from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IListeningPort
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk, IDiskLock, IMachine
from dfs.disk.probe import Condition, DiskState
from dfs.kv.errors import StoreCorrupt, StoreError
from dfs.kv.warming import Warmer
from dfs.metaserver import lineage_file
from dfs.metaserver.access.audit import AuditLog
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.background.leadership import Leadership
from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.cluster.clock import MAX_LAG_MS, Timekeeper
from dfs.metaserver.cluster.descent import Descent
from dfs.metaserver.cluster.disk_space import DiskSpace
from dfs.metaserver.cluster.identity import MemberIdentities, founding_of, members
from dfs.metaserver.cluster.members import Members
from dfs.metaserver.cluster.metadata_backup_log import BackupLog
from dfs.metaserver.cluster.own_disk import OwnDisk
from dfs.metaserver.cluster.own_tables import OwnTables
from dfs.metaserver.cluster.peers import Peers
from dfs.metaserver.cluster.raft_transport import RaftTransport
from dfs.metaserver.cluster.reluctance import Reluctance
from dfs.metaserver.cluster.roster import Roster
from dfs.metaserver.cluster.slow_disks import is_own_disk_slow
from dfs.metaserver.cluster.store_growth import StoreGrowth
from dfs.metaserver.config import MetaConfig
from dfs.metaserver.damaged_tables import TablesHang, note_damage, open_machine
from dfs.metaserver.database import Database
from dfs.metaserver.requests.service import MetaService
from dfs.metaserver.services import Services
from dfs.metaserver.startup import FolderGone, OtherFolder, Removed, exit_cause, fatal_message, is_foreseen, lock_folder
from dfs.protocol.connecting.listen import ServerFactory, server_factory
from dfs.protocol.counters import CountedService
from dfs.protocol.errors import DFSError
from dfs.protocol.interfaces import Identity
from dfs.protocol.limits import MAX_MESSAGE_TEXT
from dfs.protocol.messages import Done, ProblemKind, ReportStop
from dfs.protocol.security.ring_store import RingStore
from dfs.protocol.values import Role
from dfs.raft.errors import RaftError, StorageCorrupt
from dfs.raft.node import RaftNode
from dfs.raft.run_loop import SPIN_DOWN_SECONDS
from dfs.runtime.disk_names import disk_of, is_witness
from dfs.runtime.errors import DeadlineExceeded
from dfs.runtime.interfaces import ISerialExecutor, Runtime
from dfs.runtime.listening import server_endpoint
from dfs.runtime.supervisor import ExitCause
from dfs.runtime.timeout import deadline

_log = Logger()

LINGER = 2.0
"""Seconds from hearing that this member was removed until it stops."""
RECORD_TIMEOUT = 2.0
"""Seconds for which a leader that stops waits for its last entry."""
SIGN_OFF_TIMEOUT = 1.0
"""Seconds for which a witness that stops waits until the other members know that."""
LAST_ENTRY = 0.2
"""Seconds for which a follower that stops waits for that entry."""


class MetaServer(Service):
    """One metadata server, as a Twisted service that starts and stops all its parts in order.

    :param on_fatal: called once with a message when the server cannot start or go on; the process should end.
    :ivar exit_cause: goes with that message.

    :ivar ready: fires once it serves; fails with what the start failed with.
    :ivar is_damaged: it has ended because of its tables, which another start replaces.
    :ivar hangs: the thread of those tables does not return, so the next start needs another process.
    """

    def __init__(
        self,
        config: MetaConfig,
        runtime: Runtime,
        disk: IDisk,
        on_fatal: Callable[[str], None] = lambda message: None,
    ) -> None:
        self.config = config
        self.ready: Deferred[None] = Deferred()
        self.stopped = self.is_damaged = self.hangs = False
        self._runtime = runtime
        self._disk = disk
        self._on_fatal = on_fatal
        self.exit_cause = ExitCause.OTHER
        self._failed = False
        self._starting: Deferred[None] | None = None
        self._watching: Deferred[None] | None = None
        self._lock: IDiskLock | None = None
        self._executor: ISerialExecutor | None = None
        self._machine: MetadataMachine | None = None
        self._raft: RaftNode | None = None
        self._port: IListeningPort | None = None
        self._factory: ServerFactory | None = None
        self._service: MetaService | None = None
        self._leadership: Leadership | None = None
        self.rings = RingStore(runtime, disk, config.folder, config.cluster_key)
        self._members = Members(config.peers, is_fixed=config.is_read_only)
        self._alarms = Alarms()
        self._own_disk = OwnDisk(config, runtime, self._alarms, self._probed)
        self._own_tables = OwnTables(config, runtime, disk, self._alarms, self._own_disk, self._step_aside, self._fatal)
        self._disk_space = DiskSpace(config, runtime, disk, self._alarms)
        self._handing_over: Deferred[None] | None = None
        self._stop_report: Deferred[Any] | None = None
        self._audit = AuditLog(
            runtime, disk, config.folder, config.audit_size, config.probe_interval > SPIN_DOWN_SECONDS
        )
        self._identities = MemberIdentities(self._members, self._founding_learnt)
        self._transport = RaftTransport(
            runtime, config.node, self._members, self._identities.admits, self._alarms, self._foreign
        )
        self._peers = Peers(runtime, config.node, self._members, self._identities.admits)
        self._growth = StoreGrowth(
            config, runtime, self._members, self._peers, self._disk_space, self._alarms, self._fatal
        )

    # ---- start

    def startService(self) -> None:
        Service.startService(self)
        self._starting = Deferred.fromCoroutine(self._start()).addErrback(self._not_started)

    async def _start(self) -> None:
        config = self.config
        threads = self._runtime.threads
        self._executor = executor = threads.serial_executor(f"tables {config.node}")
        self._lock = await executor.run(lock_folder, self._disk, config.folder)
        await executor.run(self.rings.load)
        self._machine = machine = await executor.run(open_machine, config, self._disk)
        machine.warmer = Warmer(self._runtime.memory, self._runtime.pages_read)
        await executor.run(lineage_file.follow, self._disk, config.folder, machine)
        await self._own_tables.prepare(executor, machine)

        self._raft = raft = RaftNode(
            config.raft(),
            self._runtime,
            self._disk,
            f"{config.folder}/raft",
            machine,
            self._transport,
            self._raft_failed,
            executor,
            BackupLog(machine, self._disk_space) if config.is_backed_up else None,
        )
        services = self._services(machine, raft)
        service = MetaService(services, self._transport, raft, self._audit, self.rings, IMachine(self._disk, None))
        service.counter.join(config.node)
        self._service = service
        self._identities.read(await executor.run(lambda: members(machine.store)))
        raft.watch_leadership(self)
        await raft.start()
        assert raft.identity is not None

        founding = founding_of(raft.identity.configuration)
        identity = Identity(
            Role.META,
            config.node,
            config.cluster_id,
            raft.identity.incarnation,
            services.keys,
            founding or self._identities.founding,
            config.versions,
        )
        if not (self._identities.admits(config.node, identity.incarnation) and self._identities.founded(founding)):
            raise StorageCorrupt(
                f"{config.folder}/raft was lost or replaced: it does not belong to the tables beside it"
            )

        await self._own_disk.start(self._disk, lambda: max(raft.waited, self._own_tables.waited))
        self._disk_space.start(executor, machine, raft)
        self._own_tables.start(raft, services.database)

        counted = CountedService(service, service.metrics.counters)
        self._factory = server_factory(self._runtime, identity, counted, self.cluster_time_ms)
        self._factory.secret_of = service.guard.secret
        self._factory.refused = service.guard.note_refused
        self._factory.refused_node = service.keys.note_refused
        self._factory.refused_old = partial(service.refusals.refused, ProblemKind.TOO_OLD)
        self.rings.changed = self._factory.close_retired
        self._port = await server_endpoint(self._runtime.reactor, config.listen).listen(self._factory)

        service.status.on_tick = Reluctance(raft, services.seconds, partial(self._why_not_lead, services)).check
        service.status.start()
        services.clock.start()
        self._transport.start(raft, services.descent, identity, service, self.cluster_time_ms)
        self._peers.start(identity)
        self._growth.start(executor, machine)
        service.keys.exchange.start()
        upkeep = service.status, services.clock, self._disk_space, self._growth  # none of them finds a failure
        raft.rest_while_quiescent([each.ticker for each in upkeep])

        _log.info("{node} listens at {listen}", node=config.node, listen=config.listen)
        self._watching = raft.when_removed().addCallback(self._removed)
        self.ready.callback(None)

    def _founding_learnt(self, founding: bytes) -> None:
        """State this founding id in every Hello from now on."""
        if self._factory is not None and not self._factory.identity.founding:
            self._factory.identity = identity = evolve(self._factory.identity, founding=founding)
            self._transport.introduce(identity)
            self._peers.introduce(identity)

    def _services(self, machine: MetadataMachine, raft: RaftNode) -> Services:
        config = self.config
        runtime = self._runtime
        members = self._members
        alarms = self._alarms
        return Services(
            config=config,
            runtime=runtime,
            machine=machine,
            database=Database(raft, machine, runtime.reactor, self.cluster_time_ms, members, self._fatal),
            members=members,
            identities=self._identities,
            peers=self._peers,
            roster=Roster(config.suspect_after, config.marks),
            alarms=alarms,
            keys=self.rings.keys,
            disk_space=self._disk_space,
            own_disk=self._own_disk,
            growth=self._growth,
            clock=Timekeeper(runtime.reactor, machine, raft.status, self._peers),
            descent=Descent(raft, lambda: machine.lineage, machine.last_run),
        )

    async def _not_started_cleanly(self, failure: Failure) -> None:
        try:
            await self._close()
        except (StoreError, DiskError) as error:  # a disk that ended the start is likely to fail again
            _log.warn("the tables could not be closed: {error}", error=error)
        self._fatal(failure)
        self.ready.errback(failure)

    def _not_started(self, failure: Failure) -> Deferred[None]:
        return Deferred.fromCoroutine(self._not_started_cleanly(failure))

    # ---- stop

    def members_moved(self, addresses: Mapping[str, str]) -> None:
        """Dial the other members at these addresses from now on."""
        self._transport.members_moved(addresses)

    def stopService(self) -> Deferred[None]:
        """Stop in order: hand leadership over, answer nothing new, and close what is open.  Fires when everything is
        closed.
        """
        Service.stopService(self)
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        if self._starting is not None:
            await self._starting
        await self._record_time()
        await self._hand_over()
        await self._sign_off()
        await self._close()

    async def _record_time(self) -> None:
        """Save the cluster time before this server stops.  The whole cluster may be stopping, and its idle time is only
        in memory.  So a leader records it, and a follower stays a moment to get that entry.
        """
        service = self._service
        reactor = self._runtime.reactor
        if service is None or self.stopped or self._failed or service.services.clock.unrecorded_ms() < MAX_LAG_MS:
            return
        try:
            if service.leader is None:
                await deferLater(reactor, LAST_ENTRY)
            else:
                await deadline(Deferred.fromCoroutine(service.leader.record_time()), RECORD_TIMEOUT, reactor)
        except (DFSError, DeadlineExceeded) as error:
            _log.info("cluster time could not be recorded: {error}", error=error)

    async def _hand_over(self) -> None:
        """Transfer the leadership to the member that has caught up furthest, so that a planned stop costs no election
        timeout.
        """
        raft = self._raft
        if raft is None or self._failed or raft.status().role != "leader" or len(raft.status().members) < 2:
            return
        try:
            leader = await raft.transfer()
        except RaftError as error:
            _log.info("leadership could not be handed over: {error}", error=error)
        else:
            _log.info("{leader} is now the leader", leader=leader)

    async def _sign_off(self) -> None:
        """Tell the other members that this witness stops in order, so that its reboot raises no alarm."""
        if self._service is None or self.stopped or self._failed or not is_witness(disk_of(self.config.node)):
            return
        telling = Deferred.fromCoroutine(self._peers.ask_all(ReportStop("", is_planned=True), Done))
        try:
            await deadline(telling, SIGN_OFF_TIMEOUT, self._runtime.reactor)
        except DeadlineExceeded:
            _log.info("not every metadata server was told of this stop")

    async def _close(self) -> None:
        if self.stopped:
            return
        self.stopped = True
        self._growth.stop()
        self._disk_space.stop()
        self._own_tables.stop()
        await self._own_disk.stop()

        if self._port is not None:
            await _when(self._port.stopListening())
        if self._factory is not None:
            self._factory.stop()
        if self._service is not None:
            self._service.status.stop()
            self._service.services.clock.stop()
            self._service.keys.exchange.stop()
            self._service.counter.leave(self.config.node)
        self._end_leadership()

        if self._raft is not None:
            try:
                await self._raft.stop()
            except StoreError as error:  # the log has what the tables lack
                _log.warn("the tables could not be closed: {error}", error=error)
        self._transport.stop()
        await _when(self._stop_report)
        await _when(self._peers.stop())
        if self._service is not None:
            self._service.guard.auditor.stop()
        await self._audit.stop()
        if self._executor is not None:
            try:
                await self._executor.run(self._release)
            finally:
                await self._executor.stop()

    def _release(self) -> None:
        """Close the state machine, then release the folder's lock.  Runs on the executor."""
        try:
            if self._machine is not None:
                self._machine.close()
        finally:
            if self._lock is not None:
                self._lock.release()

    # ---- what Raft tells

    def leadership_changed(self, leads: bool, term: int) -> None:
        self._end_leadership()
        if self._service is not None:
            self._service.counter.move()
        if leads and self._service is not None and not self.stopped:
            self._leadership = Leadership(self._service.services, term)
            self._service.leader = self._leadership.leader
            self._leadership.start()

    def _end_leadership(self) -> None:
        leadership = self._leadership
        self._leadership = None
        if leadership is not None and self._service is not None:
            leadership.stop()
            self._service.leader = None

    def cluster_time_ms(self) -> int:
        return 1 if self._service is None else self._service.services.clock.now_ms()

    def _removed(self, _: object) -> None:
        """Stop the server soon, because it was removed from the cluster.  For LINGER seconds it still points clients to
        the other members.
        """
        self._runtime.reactor.callLater(LINGER, self._end_removed)

    def _end_removed(self) -> None:
        if self.stopped:
            return
        self._fatal(
            Failure(
                Removed(f"it was removed from the cluster by `dfs meta remove --name {shlex.quote(self.config.node)}`")
            )
        )

    def _foreign(self, message: str) -> None:
        """Stop the server, because the other members know it by a different folder."""
        self._fatal(Failure(OtherFolder(f"{message} than {self.config.folder}")))

    def _probed(self, condition: Condition) -> None:
        if condition.state is DiskState.SOUND:
            self._audit.flush()  # the disk is awake
        else:
            self._disk_unsound(condition)

    def _disk_unsound(self, condition: Condition) -> None:
        """
        React to a bad disk.  Without its folder a member would acknowledge entries that no later start finds, so it
        stops.  A leader whose disk fails or hangs lets another member lead.
        """
        if self.stopped:
            return
        if condition.is_gone:
            self._fatal(Failure(FolderGone(f"{self.config.folder}: {condition.reason}")))
        else:
            self._step_aside()

    def _why_not_lead(self, services: Services) -> str:
        """The reason why another member had better lead, or "" if there is none."""
        if is_witness(disk_of(services.config.node)):
            return "it is a witness"
        if is_own_disk_slow(self._own_disk, services.roster):
            return "its disk is slow"
        return ""

    def _step_aside(self) -> None:
        if self._handing_over is None or self._handing_over.called:
            self._handing_over = Deferred.fromCoroutine(self._hand_over())

    def _raft_failed(self, failure: Failure) -> None:
        self._fatal(failure)

    def _fatal(self, failure: Failure) -> None:
        """Stop serving because of a fatal error, and report it once: to the log, to the other members, and to
        ``on_fatal``.
        """
        if self._failed:
            return
        self._failed = True
        self._own_tables.stop()

        message = fatal_message(self.config.node, self.config.folder, failure)
        if not is_foreseen(failure):
            _log.failure("{node} failed", failure, node=self.config.node)
        self.exit_cause = exit_cause(failure.value)
        Logger(namespace=self.exit_cause.logger_name).critical("{sentence}", sentence=message, cause=failure.value)
        self._end_leadership()
        if self._factory is not None:
            self._factory.stop()
        self._transport.stop()

        if self.ready.called and not failure.check(Removed, OtherFolder):  # the others know of these two
            stop_message = fatal_message(self.config.node, self.config.folder, failure, "has stopped")
            report = ReportStop(
                stop_message.encode(errors="backslashreplace")[:MAX_MESSAGE_TEXT].decode(errors="ignore")
            )
            self._stop_report = Deferred.fromCoroutine(self._peers.ask_all(report, Done))

        if self._machine is not None and failure.check(StoreCorrupt):  # what an opening finds, the next one finds again
            self.is_damaged = True
            self.hangs = bool(failure.check(TablesHang))
            noting = Deferred.fromCoroutine(self._note_damage(failure))
            self._noting = noting.addBoth(lambda _: self._on_fatal(message))
        else:
            self._on_fatal(message)

    async def _note_damage(self, failure: Failure) -> None:
        """Mark the tables as damaged for the next start.  Tables that are still empty are not marked, or they would
        replace those that were set aside.  A hang is marked as final, because nothing would watch the start that reads
        the tables again.
        """
        if self._raft is None or not self._raft.status().lacks_tables:
            verdict = failure.getErrorMessage() if self.hangs else ""
            await self._runtime.threads.run(note_damage, self._disk, self.config.folder, verdict)


async def _when(result: Any) -> None:
    """Await ``result`` if it is a Deferred."""
    if isinstance(result, Deferred):
        await result

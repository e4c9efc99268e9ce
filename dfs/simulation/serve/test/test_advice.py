"""Each problem ends when the owner does what it says.  The commands go through the real parser, as they are printed.

`python -m dfs.simulation.serve.test.problem_page` prints what these owners read.
"""

import io
import re
import shlex
import sys
from functools import partial
from itertools import combinations

from attrs import evolve
from twisted.python.reflect import namedAny
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.connect import settings_of
from dfs.cli.main import call
from dfs.cli.parse import parse
from dfs.disk.watermarks import watermarks_of
from dfs.health import Advice, problems
from dfs.health.outages import problem_of
from dfs.kv.interfaces import Batch, scan_all
from dfs.metaserver import server as meta_server
from dfs.metaserver.config import MetaConfig
from dfs.metaserver.tables import metadata_backups, schema
from dfs.protocol import messages as m
from dfs.protocol.interfaces import Identity
from dfs.protocol.levels import OLDEST_LEVEL
from dfs.protocol.messages import OutageCause as Cause
from dfs.protocol.messages import ProblemKind as Kind
from dfs.protocol.redundancy import Scheme
from dfs.runtime.disk_names import BESIDE_MINIO, METADATA
from dfs.runtime.errors import CommandFailed
from dfs.serve import index_memory
from dfs.serve.launching import Start
from dfs.serve.metadata_backups import BackupSchedule
from dfs.serve.outage_report import STUCK_AFTER
from dfs.serve.record import Recovery
from dfs.serve.recovery import lost_tables
from dfs.simulation.cluster.inspection import store_of
from dfs.simulation.serve.drives import CAPACITY
from dfs.simulation.serve.events import YEAR
from dfs.simulation.serve.launcher import DEAD_AFTER, SimulatedLauncher
from dfs.simulation.serve.owner import SETTLED, record_of
from dfs.simulation.serve.test.test_forks import ForkCase
from dfs.simulation.serve.test.test_recovery import ONE, THREE, TWO

FOUR = "/mnt/4"
TIMEOUT = 120.0
TYPED = {}
"""By kind of problem or cause of an outage, the test in this module that sees it end."""


def ends(*troubles):
    """Enter a test into TYPED.  AdviceCase checks that it has really seen these end."""

    def enter(test):
        test.troubles = troubles
        TYPED.update(dict.fromkeys(troubles, test))
        return test

    return enter


class AdviceCase(ForkCase):
    def setUp(self):
        super().setUp()
        self.patch(sys, "stdout", io.StringIO())
        self.patch(sys, "stderr", io.StringIO())
        self.ended = set()

    def tearDown(self):
        self.assertEqual(self.ended, set(getattr(self, self._testMethodName).troubles))

    def poll_health(self, is_enough):
        """The first status of the first machine for which this holds."""
        end = self.world.clock.now + TIMEOUT
        while True:
            health = self.do(self.owner.status(self.owner.machines[0]))
            if health is not None and is_enough(health):
                return health
            self.assertLess(self.world.clock.now, end, health and [each.message for each in health.problems])
            self.wait(2.0)

    def shown(self, trouble, words=""):
        """The problem, once status shows it with these words.  All its commands are accepted by the parser."""
        kind = Kind.NO_LEADER if isinstance(trouble, Cause) else trouble

        def found(health):
            outage = self.owner.machines[0].system.outage
            if isinstance(trouble, Cause) and not (outage and outage.cause == trouble):
                return []
            return [each for each in health.problems if each.kind is kind and words in each.message]

        problem = found(self.poll_health(found))[0]
        for step in problem.advice:
            for line in step.lines():
                parse(shlex.split(line)[1:])
        self.seen = trouble, kind
        return problem

    def assert_ends(self):
        """The problem that was last shown goes, and no other one hides it."""
        trouble, kind = self.seen
        self.poll_health(lambda health: health.is_serving and health.is_complete and kind not in kinds_of(health))
        self.ended.add(trouble)

    def type(self, step):
        """Returns the exit code of its last command."""
        self.assertTrue(step.commands, step)
        for line in step.lines():
            code = self.do(self.run_command(parse(shlex.split(line)[1:]), step))
        return code

    async def run_command(self, options, step):
        """The simulator stands in for the commands that use the machine's folders or keys."""
        machine = self.owner._named_in(step.text)
        if options.command == "serve":
            self.assertEqual((options.recover, options.names), (True, machine.data_paths))
            await self.owner.recover(machine, options.base or "")
            self.assertEqual(machine.refusals, [])
        elif options.command == "meta" and options.action == "discard":
            self.assertEqual(await self.owner.discard(await self.owner.status(machine)), 1)
        elif options.command == "rebuild":
            await self.owner.rebuild()
        else:
            runtime = self.world.hosts["owner"].runtime
            offered = {"reactor": runtime.reactor, "threads": runtime.threads, "settings": settings_of(options)}
            async with self.owner.client() as client:
                return await call(options, client=client, **offered)
        return 0

    def add_disk(self, machine):
        machine.plug()
        machine.start()


def kinds_of(health):
    return {problem.kind for problem in health.problems}


class OutageTests(AdviceCase):
    @ends(Cause.OLD_STATE)
    def test_all_disks_put_back(self):
        """Status has the log's words, and asks for no disk that is mounted.  One disk alone runs no member at all."""
        for disks in 3, 1:
            self.owner.machines.clear()
            nas = self.machine(disks)
            image = self.owner.take_image()
            self.store()
            self.wait(SETTLED)
            self.do(nas.state.last_served.write())
            self.put_back(image, nas, *nas.drives, with_memory=False)
            problem = self.shown(Cause.OLD_STATE)
            self.assertEqual(nas.messages[-1], problem.message)
            self.assertNotIn("Bring back", problem.message)
            self.type(problem.advice[-1])
            self.assert_ends()
            nas.cut_power()

    def put_back(self, image, nas, *paths, with_memory):
        """The machine's own disk is not put back."""
        self.owner.put_back(image, nas, paths, with_memory)
        nas.start()
        self.wait(STUCK_AFTER + 5.0)

    @ends(Cause.MISSING_MEMBERS, Cause.NO_DISK)
    def test_disks_away(self):
        """Mounting them ends it.  The recovery works once they are lost for good."""
        nas = self.machine(3)
        self.boot(nas)
        self.assertIn("Mount the disks", problem_of(nas.system.outage).message)
        nas.mount(THREE)
        self.ended.add(Cause.NO_DISK)
        problem = self.shown(Cause.MISSING_MEMBERS, "--recover")
        self.assertEqual(problem.advice[0].text, "Bring back /mnt/1 on nasa and /mnt/2 on nasa.")
        nas.mount(ONE)
        nas.mount(TWO)
        self.assert_ends()

        self.boot(nas, THREE)
        self.type(self.shown(Cause.MISSING_MEMBERS, "--recover").advice[-1])
        self.assert_ends()

    @ends(Cause.METADATA_LEFT_OUT, Cause.FAILOVER)
    def test_pair(self):
        """A start with --metadata ends the first.  The second ends by itself."""
        nas = self.machine(1, has_ssd=True)
        nas.leaves_out = True
        nas.start()
        self.wait(5.0)
        self.shown(Cause.METADATA_LEFT_OUT, f"`--metadata {nas.metadata}` added")
        nas.leaves_out = False
        nas.start()
        self.wait(5.0)
        self.assert_ends()

        self.wait(DEAD_AFTER)
        nas.pull(nas.metadata)
        self.assertTrue(self.shown(Cause.FAILOVER, "Wait").advice[0].is_wait)
        self.assert_ends()

    @ends(Cause.INTERRUPTED_RECOVERY, Cause.REPLACING_TABLES)
    def test_unfinished_repairs(self):
        """The command finishes a recovery that 0.4.0 has begun.  Damaged tables are replaced without the owner."""
        nas = self.machine(1)
        (disk,) = nas.state.disks
        disk.record = evolve(disk.record, recovery=Recovery(nas.state.config.epoch + 1, None))
        self.do(nas.state.saved())
        self.boot(nas, ONE)
        self.type(self.shown(Cause.INTERRUPTED_RECOVERY, "To finish the recovery").advice[-1])
        self.assert_ends()

        self.patch(lost_tables, "ANSWER_TIMEOUT", 2 * STUCK_AFTER)  # or the repair ends before it is reported
        files = self.damaged_behind_a_backup(nas, ONE)
        nas.start()
        self.wait(5.0)
        self.assertTrue(self.shown(Cause.REPLACING_TABLES, "loses no change").advice[0].is_wait)
        self.assert_ends()
        self.assertEqual(self.ask(self.owner.read_all), files)

    @ends(Cause.NO_ELECTION)
    def test_firewall(self):
        """The members cannot reach each other, until the firewall is opened."""
        nas = self.machine(3)
        ips = [node.host.ip for node in nas.launcher.nodes() if node.program in nas.launcher.members()]
        for pair in combinations(ips, 2):
            self.world.network.partition(*pair)
        self.assertNotIn("--recover", self.shown(Cause.NO_ELECTION, "firewall").message)
        self.world.network.heal()
        self.assert_ends()

    @ends(Cause.TOO_OLD)
    def test_too_old(self):
        """The second of two machines is upgraded."""
        _, old = self.machine(1), self.machine(1)

        def identity(role, name, *more):
            return Identity(role, name, *more, level=OLDEST_LEVEL - name.startswith(old.name))

        patch = self.patch(meta_server, "Identity", identity)
        old.start()
        self.shown(Cause.TOO_OLD, "Upgrade dfs on nasb")
        patch.restore()
        old.start()
        self.assert_ends()


class FailedStartTests(AdviceCase):
    def remount(self, machine, *paths, read_only):
        for path in paths:
            machine.drives[path].files.read_only = read_only

    def refuse(self, plugin, reason):
        """Let all servers of this kind end at their next starts.  Returns the patch."""
        start = SimulatedLauncher.start

        def refusing(launcher, name, kind, *more):
            if kind != plugin:
                return start(launcher, name, kind, *more)
            return Start(0, name, name, has_ended=True, exit_message=reason)

        return self.patch(SimulatedLauncher, "start", refusing)

    def assert_steady(self, problem):
        """Status goes on saying it, whenever it is asked between two tries."""
        for _ in range(8):
            self.wait(1.3)
            health = self.do(self.owner.status(self.owner.machines[0]))
            self.assertIn(problem.advice[0], [each.advice[0] for each in health.problems])
        return health

    @ends(Cause.READ_ONLY_MOUNTS)
    def test_most_disks_read_only(self):
        """After a boot with two of three disks read-only, nobody is told to wait."""
        nas = self.machine(3)
        nas.kill()
        self.remount(nas, ONE, TWO, read_only=True)
        nas.start()
        problem = self.shown(Cause.READ_ONLY_MOUNTS, f"{ONE} on nasa and {TWO} on nasa are mounted read-only")
        self.assertFalse(self.assert_steady(problem).is_serving)
        self.remount(nas, ONE, TWO, read_only=False)
        self.assert_ends()

    @ends(Kind.DISK)
    def test_one_disk_read_only(self):
        """The cluster serves, and the disk is one problem that does not blame a cable."""
        nas = self.machine(3)
        nas.kill()
        self.remount(nas, ONE, read_only=True)
        nas.start()
        problem = self.shown(Kind.DISK, f"metadata server on {ONE} cannot start: the disk is mounted read-only")
        self.assertRegex(problem.message, "chunk server .* cannot start.*remount,rw")
        self.assertNotIn("cable", problem.message)
        self.remount(nas, ONE, read_only=False)
        self.assert_ends()

    @ends(Cause.FAILED_START)
    def test_members(self):
        """Their reason is the first step, although no server answers."""
        nas = self.machine(3)
        patch = self.refuse("dfs-meta", "a reason of the future")
        nas.start()
        problem = self.shown(Cause.FAILED_START)
        self.assertIn("a reason of the future", problem.sentence)
        self.assert_steady(problem)
        patch.restore()
        self.assert_ends()

    @ends(Kind.DISK)
    def test_chunk_servers(self):
        """Each disk has the reason, and a cluster without any chunk server is not called ready."""
        nas = self.machine(3)
        patch = self.refuse("dfs-chunk", "a reason of the future")
        nas.start()
        problem = self.shown(Kind.DISK, "cannot start: a reason of the future")
        self.assertFalse(self.assert_steady(problem).is_serving)
        self.assertNotIn("cable", problem.message)
        patch.restore()
        self.assert_ends()

    @ends(Kind.GATEWAY)
    def test_gateway(self):
        """Its reason is shown, while the rest of the cluster serves."""
        nas = self.machine(1)
        patch = self.refuse("dfs-s3", "cannot read /etc/cert.pem")
        nas.servers.restart_others()
        self.shown(Kind.GATEWAY, "gateway on nasa cannot start: cannot read /etc/cert.pem")
        patch.restore()
        self.assert_ends()


class DiskTests(AdviceCase):
    @ends(Kind.DISK, Kind.UNUSED_FOLDER)
    def test_one_of_four(self):
        """A failed disk is replaced.  Another one is retired, and left out of the next start."""
        nas = self.machine(4)
        self.ask(lambda client: client.folders.set_redundancy("", Scheme.copies(2)))
        self.wait(DEAD_AFTER)
        nas.pull(ONE)
        self.shown(Kind.DISK, f"mount an empty disk at {ONE}")
        self.owner.replace(nas, ONE)
        self.assert_ends()

        nas.pull(TWO)
        self.assertEqual(self.type(self.shown(Kind.DISK, "dfs retire").advice[-1]), 0)
        self.assert_ends()
        self.shown(Kind.UNUSED_FOLDER, "start `dfs serve` without it")
        nas.detach(TWO)
        nas.start()
        self.wait(5.0)
        self.assert_ends()

    @ends(Kind.UNREADABLE, Kind.TOO_FEW_DISKS)
    def test_one_of_two(self):
        """The check names the file that is only on the missing disk, which returns."""
        nas = self.machine(2, has_ssd=True)
        self.ask(lambda client: client.upload(b"once", "files/once", replication=1))
        (path,) = (path for path in (ONE, TWO) if nas.drives[path].holds("chunks", [b"files/once"]))
        nas.pull(path)
        self.type(self.shown(Kind.UNREADABLE).advice[0])
        self.assertIn("files/once", sys.stdout.getvalue())
        nas.mount(path)
        self.assert_ends()

        nas.pull(path)
        self.shown(Kind.TOO_FEW_DISKS, "Bring a disk back, or add one")
        self.add_disk(nas)
        self.wait(5.0)
        self.assert_ends()

    @ends(Kind.DRAIN, Kind.HEALING)
    def test_no_place_for_a_copy(self):
        """A file has a copy on every disk.  So a drain is ended, and beside a full disk another one is added."""
        nas = self.machine(4)
        self.ask(lambda client: client.folders.set_redundancy("", Scheme.copies(2)))
        self.ask(lambda client: client.upload(b"everywhere", "files/wide", replication=4))
        name = record_of(nas.drives[FOUR]).name
        self.ask(lambda client: client.operator.change(name, m.NodeChange.DRAIN))
        self.type(self.shown(Kind.DRAIN, f"{FOUR} on nasa").advice[-1])
        self.assert_ends()

        nas.drives[FOUR].files.fill(0)
        self.wait(DEAD_AFTER)
        self.ask(lambda client: client.upload(b"everywhere", "files/wider", replication=4))
        self.shown(Kind.HEALING, "Add a disk")
        self.add_disk(nas)
        self.wait(5.0)
        self.assert_ends()

    @ends(Kind.CONVERSION)
    def test_conversion(self):
        """The command shows that a third shard finds no free space, and space is freed."""
        nas = self.machine(3)
        self.ask(lambda client: client.folders.set_redundancy("", Scheme.copies(1)))
        self.ask(lambda client: client.upload(bytes(2 << 20), "photos/large"))
        nas.drives[THREE].files.fill(0)  # the leader has yet to hear of it
        self.ask(lambda client: client.folders.set_redundancy("photos/", "2+1"))
        self.assertEqual(self.type(self.shown(Kind.CONVERSION).advice[0]), 0)
        nas.drives[THREE].files.volume.foreign = 0
        self.assert_ends()

    @ends(Kind.FULL)
    def test_full(self):
        """The files of another program are removed."""
        nas = self.machine(1)
        nas.drives[ONE].files.fill(watermarks_of(CAPACITY).uploads - 1)
        self.shown(Kind.FULL, "other programs")
        nas.drives[ONE].files.volume.foreign = 0
        self.assert_ends()

    @ends(Kind.EXPOSED_FOLDER)
    def test_folder_in_minio(self):
        """The folder gets the path that the `mv` of the message gives it, and is served there."""
        nas = self.machine(1)
        find = nas.system.find
        self.patch(nas.system, "find", lambda path: evolve(find(path), minio_drive="/mnt" if path == ONE else ""))
        nas.start()
        self.wait(5.0)
        source, target = re.search(r"`mv -T (\S+) (\S+)`", self.shown(Kind.EXPOSED_FOLDER).summary).groups()
        self.assertEqual((source, target), (ONE, f"/mnt/{BESIDE_MINIO}"))
        nas.kill()
        nas.drives[target] = nas.detach(source)
        self.boot(nas, target)
        self.assert_ends()

    @ends(Kind.MACHINE)
    def test_machine(self):
        """It is switched on again."""
        *_, last = (self.machine(1) for _ in range(3))
        last.cut_power()
        self.shown(Kind.MACHINE, "`dfs serve` runs there")
        last.start()
        self.assert_ends()


class ForkTests(AdviceCase):
    @ends(Kind.FORKED, Kind.METADATA_SET_ASIDE)
    def test_choose_and_discard(self):
        """The other state cannot be discarded before the choice.  After it, the command erases that folder alone."""
        nas = self.machine(2)
        for path in ONE, TWO:
            self.boot(nas, path)
            self.recover(nas)
            self.store()
        self.boot(nas, ONE, TWO)
        _, keep, other = self.shown(Kind.FORKED, "--read-only").advice
        folder = parse(other.commands[0][1:]).base
        self.assertIn("not chosen", self.assertRaises(CommandFailed, self.do, nas.service.discard(folder)).message)
        self.assertRaises(CommandFailed, self.do, nas.service.discard(f"{ONE}/{METADATA}"))
        self.type(keep)
        self.assert_ends()

        self.type(self.shown(Kind.METADATA_SET_ASIDE, folder).advice[-1])
        self.assert_ends()
        self.assertEqual((self.kept(nas), len(self.names())), ([], 3))

    @ends(Kind.MIRROR)
    def test_mirror_after_a_recovery(self):
        """It waits for the command that its message names."""
        nas = self.machine(3)
        self.ask(lambda client: client.mirrors.add("cloud", "files/"))
        self.wait(SETTLED)
        self.boot(nas, THREE)
        self.recover(nas)
        command = re.search("then run `(.*?)`", self.shown(Kind.MIRROR).summary)[1]
        self.assertEqual(self.type(Advice("", commands=(tuple(command.split()),))), 0)
        self.assert_ends()


class MachineTests(AdviceCase):
    @ends(Kind.METADATA_BACKUP)
    def test_backup(self):
        """It is made by hand."""
        self.patch(BackupSchedule, "poll", lambda *_: None)
        self.patch(problems, "HOUR", 1)
        self.patch(metadata_backups, "HOUR_MS", 1000)
        self.machine(1)
        self.assertEqual(self.type(self.shown(Kind.METADATA_BACKUP).advice[0]), 0)
        self.assert_ends()

    @ends(Kind.METADATA_DIFFERS)
    def test_metadata_differs(self):
        """The command in the message removes the odd server, and `dfs serve` makes a new one."""
        nas = self.machine(3)
        odd = nas.launcher.members()[-1]
        store = store_of(odd)
        key, value = next(scan_all(store, schema.NODES.key(1)))
        node = schema.NODES.codec.decode(value)
        batch = Batch()
        batch.put(key, schema.NODES.codec.encode(evolve(node, bytes=node.bytes + 1)))
        store.apply(batch)
        self.store()

        command = re.search("run `(.*?)`", self.shown(Kind.METADATA_DIFFERS).summary)[1]
        self.assertIn(odd.config.node, command)
        self.assertEqual(self.type(Advice("", commands=(tuple(command.split()),))), 0)
        self.assert_ends()
        health = self.poll_health(lambda health: sum(member.is_voter for member in health.layout.members) == 3)
        self.assertNotIn(odd.config.node, [member.name for member in health.layout.members])

    @ends(Kind.READ_ONLY)
    def test_read_only(self):
        """The usual start takes uploads again.  The simulator sets the members' flag, as `--read-only` does."""
        nas = self.machine(1)
        image = self.owner.take_image()  # the real command works on a copy
        nas.launcher.member_config = partial(MetaConfig, is_read_only=True)
        self.boot(nas, ONE)
        self.shown(Kind.READ_ONLY, "with your usual command")
        nas.launcher.member_config = MetaConfig
        self.put_back(image, nas, ONE)
        self.assert_ends()
        self.store()

    @ends(Kind.MEMORY, Kind.CLOCK)
    def test_memory_and_clock(self):
        """The machine gets more memory, and its clock is set."""
        self.patch(index_memory, "MIN_WORTH_A_WARNING", 0)
        nas = self.machine(1)
        for kind, words, owner, name, wrong, right in (
            (Kind.MEMORY, "Give dfs more memory", nas, "index_memory", 1, 1 << 30),
            (Kind.CLOCK, "Set the clock", nas.host, "wall_offset", -50 * YEAR, 0.0),
        ):
            setattr(owner, name, wrong)
            nas.start()
            self.wait(5.0)
            self.shown(kind, words)
            setattr(owner, name, right)
            nas.start()
            self.wait(5.0)
            self.assert_ends()

    @ends(Kind.GATEWAY, Kind.UNKNOWN_PROXY, Kind.CERTIFICATE)
    def test_gateway(self):
        """It is started again, then with the flag.  The simulator has no gateway, so the test sends its reports."""
        self.machine(1)
        report = m.ReportGateway("nas:9000", "http://nas:9000", m.Metrics(0, 0, 0, 0, 0, (), (), None))
        self.ask(lambda client: client.monitor.report(report))
        self.shown(Kind.GATEWAY, "Start the gateway again")
        self.ask(lambda client: client.monitor.report(evolve(report, unknown_proxies=("10.5.0.1",))))
        self.assert_ends()

        flag = re.search("`(.*?)`", self.shown(Kind.UNKNOWN_PROXY).summary)[1]
        self.assertEqual(parse(["serve", ONE, *flag.split()]).trusted_proxy, "10.5.0.1/32")
        self.ask(lambda client: client.monitor.report(report))
        self.assert_ends()

        self.ask(lambda client: client.monitor.report(evolve(report, certificate_problem="cannot read /etc/key.pem")))
        self.shown(Kind.CERTIFICATE, "nas:9000 cannot renew its certificate: cannot read /etc/key.pem")
        self.ask(lambda client: client.monitor.report(report))
        self.assert_ends()

    @ends(Kind.NOT_STORED)
    def test_mount(self):
        """The files are removed, or the mount ends.  The simulator has no mount, so the test sends its reports."""
        self.machine(1)
        report = m.ReportKeptCopies("desk\x1b", "/state/mount", 2)
        self.ask(lambda client: client.monitor.report_kept_copies(report))
        self.shown(Kind.NOT_STORED, "on desk? could not store 2 files, and keeps the bytes in /state/mount")
        self.ask(lambda client: client.monitor.report_kept_copies(evolve(report, count=0)))
        self.assert_ends()

        self.ask(lambda client: client.monitor.report_kept_copies(report))
        self.shown(Kind.NOT_STORED)
        self.wait(60.0)
        self.assert_ends()


_SERVE = "dfs.simulation.serve.test"
_LIFE = "dfs.metaserver.test.test_server.LifeTests"
_DEBT = "dfs.metaserver.healing.test.test_debt.ClusterTests"
_GATEWAY = "dfs.gateway.test"
_SCENARIOS = "dfs.simulation.scenarios.test.test_scenarios"

ELSEWHERE = {
    Cause.FORKED: f"{_SERVE}.test_branches.RecoveredElsewhereTests.test_minority_is_chosen",
    Cause.FULL_DISKS: f"{_SERVE}.test_lost_tables.LostTablesTests.test_room_is_made",
    Cause.PARTED: f"{_SERVE}.test_forks.PutBackTests.test_newer_of_parted_members_recovers",
    Cause.DAMAGED_TABLES: f"{_SERVE}.test_lost_tables.LostTablesTests.test_log_is_outrun",
    Cause.OPENING: f"{_SERVE}.test_recovery.RecoveryTests.test_slow_start_advises_no_recovery",
    Cause.NO_ADDRESS: f"{_SERVE}.test_vpn.VpnTests.test_two_machines",
    Kind.LOST_ADDRESS: f"{_SERVE}.test_vpn.VpnTests.test_two_machines",
    Cause.SERVE_ENDED: "dfs.test.functional.test_daemon.EndTests.test_reason_outlives_it",
    Kind.FAILED_START: "dfs.metaserver.requests.test.test_safety.LabelTests.test_failed_starts",
    Kind.READ_ONLY_MOUNT: "dfs.metaserver.requests.test.test_safety.LabelTests.test_failed_starts",
    Kind.TOO_OLD: f"{_SERVE}.test_peers.PeerTests.test_too_old",
    Kind.SPLIT_BRAIN: f"{_SERVE}.test_forks.PutBackTests.test_machine_from_before_the_join",
    Kind.UNKNOWN_REPLICAS: f"{_SERVE}.test_returning_disks.ReturningDiskTests.test_unknown_replicas",
    Kind.TRASH: "dfs.cli.test.test_trash.LimitTests.test_limit_is_raised",
    Kind.METADATA_SPACE: f"{_SCENARIOS}.S21.test_another_program_never_stops_writing",
    Kind.METADATA_FOLDER: f"{_LIFE}.test_a_wiped_member_is_not_listened_to",
    Kind.METADATA_BEHIND: f"{_SCENARIOS}.S33.test_no_room_for_a_snapshot",
    Kind.METADATA_READ_ONLY: f"{_SCENARIOS}.S21.test_another_program_never_stops_writing",
    Kind.MEMBER: f"{_SCENARIOS}.S80.test_a_check_of_the_tables_fails",
    Kind.METADATA_DAMAGED: f"{_SCENARIOS}.S80.test_a_check_of_the_tables_fails",
    Kind.METADATA_STORE: "dfs.metaserver.cluster.test.test_store_growth.RunningTests.test_failure",
    Kind.REPLACED_FOLDER: f"{_DEBT}.test_an_empty_folder",
    Kind.BROKEN_LINK: f"{_DEBT}.test_a_mended_pair_is_not_named",
    Kind.MTU: f"{_SCENARIOS}.S22.test_a_chunk_server_behind_a_small_mtu",
    Kind.RETIRED_KEY: f"{_SCENARIOS}.S43.test_a_node_holds_a_retired_key",
    Kind.UNSAFE_FOLDER: "dfs.test.functional.test_file_systems.PoolTests.test_leaving_a_pool",
    Kind.UPLOADS_WAIT: f"{_GATEWAY}.test_memory.NoSpoolTests.test_status_says_why",
    Kind.EVENTS_LATE: f"{_GATEWAY}.test_events.SendingTests.test_refused_event",
    Kind.NOTIFY_FAILS: "dfs.gateway.notify.test.test_notifier.FailingTargetTests.test_webhook",
    Kind.HEARTBEAT_FAILS: "dfs.gateway.notify.test.test_notifier.FailingTargetTests.test_heartbeat",
    Kind.UNNAMED_KEY: "dfs.cli.test.test_first_key.ChangedVariablesTests.test_key_of_an_older_release",
    Kind.PROVIDER: f"{_GATEWAY}.test_sso.WebIdentityTests.test_outage",
    Kind.CLONE: "dfs.metaserver.requests.test.test_registration.RegistrationTests.test_a_clone_is_refused",
    Kind.SLOW_DISK: f"{_SERVE}.test_slow_disks.SlowDiskTests.test_three_disks",
    Kind.SLOW_LINK: f"{_SCENARIOS}.S23.test_one_of_four_drips",
    Kind.HALF_MOVED: "dfs.client.importing.test.test_move.MoveTests.test_kills",
    Kind.WIDE_RULE: f"{_GATEWAY}.test_bucket_denials.UpgradeTests.test_rule",
    Kind.LOOSE_PUBLIC: f"{_GATEWAY}.test_public_folders.UpgradeTests.test_folder_is_gone",
    Kind.OPEN_HISTORY: f"{_GATEWAY}.test_history_rights.UpgradeTests.test_reader",
    Kind.WEAK_DENY: f"{_GATEWAY}.test_bucket_denials.UpgradeTests.test_deny",
    Kind.EVENTS_LOST: f"{_GATEWAY}.test_events.SendingTests.test_lost_position",
    Kind.METADATA_DISK: f"{_SCENARIOS}.S49.test_the_leaders_disk_hangs",
}
"""The test in another module that applies the remedy, and sees the cluster well again."""

NEVER_RAISED = {Kind.METADATA_OUTDATED, Kind.OUTDATED_FOLDER, Kind.OTHER}
"""Only other releases raise these."""


class TableTests(SynchronousTestCase):
    def test_every_problem_has_a_test(self):
        """A new kind of problem, or cause of an outage, needs a test that sees it end."""
        troubles = [*(kind for kind in Kind if kind is not Kind.NO_LEADER), *Cause]
        listed = [*TYPED, *ELSEWHERE, *NEVER_RAISED]
        self.assertEqual(sorted(map(repr, listed)), sorted(map(repr, troubles)))
        for name in ELSEWHERE.values():
            self.assertTrue(callable(namedAny(name)), name)

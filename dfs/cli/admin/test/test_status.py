"""Who is asked for `dfs status`, in a simulated cluster."""

import gc
import os
import re

from attrs import evolve
from twisted.internet.defer import CancelledError, Deferred, fail
from twisted.trial.unittest import SynchronousTestCase

from dfs import __version__
from dfs.chunkserver.reports import heartbeat
from dfs.cli.admin import status as command
from dfs.cli.admin.status import show, stored
from dfs.cli.connect import settings_of
from dfs.cli.parse import parse
from dfs.client.admin.monitor import gather_facts
from dfs.client.admin.status import Look, ask, ask_all, look, merge, status
from dfs.client.errors import Unavailable
from dfs.client.outage_file import OutageFile
from dfs.health.advice import START_SERVE
from dfs.health.assessment import assess
from dfs.health.test.clusters import COPIES, ONE, served
from dfs.protocol.errors import Disconnected
from dfs.protocol.messages import Alarm, GetStatus, ServeLine, ServeOutage, Status
from dfs.protocol.messages.health import DiskStats
from dfs.protocol.messages.space import TrashCause, TrashCut, TrashState
from dfs.runtime.disk_names import DISK_FILE
from dfs.runtime.errors import NameNotFound
from dfs.runtime.names import Names
from dfs.simulation.cluster.cluster import SimulatedCluster
from dfs.simulation.world.host import World
from dfs.test.marks import slow

BLANK = {"leader": None, "said_to_lead": None, "term": 1, "debt": {}, "meta": [], "gateways": []}


class TextTests(SynchronousTestCase):
    def test_stored(self) -> None:
        """The line has the scheme and the room, and says when new files are less safe or refused."""
        coding = {"folders": {"/": "3", "a": "2"}, "waiting_bytes": 9, "obstacle": ""}
        for states, found, said in (
            ((), {}, "free space for about 95 B"),
            ((), coding, "1 bucket set separately; free space for about 95 B; 9 B wait for their conversion"),
            (("dead",), {}, "new files get 2 copies while disks are missing"),
            (("full", "full"), {}, "uploads are refused"),
        ):
            self.assertEqual(
                stored(assess(served(*states, hosts="aaa")), {"redundancy": found}), f"as 3 copies; {said}"
            )

    def test_emergency_command(self) -> None:
        """A healthy status names `dfs serve --recover` only with -v."""
        health = assess(served(hosts="aaa", files=[COPIES]))
        self.assertNotIn("--recover", show(health, BLANK))
        self.assertIn("After a greater loss, dfs may stop and need", show(health, BLANK, is_verbose=True))

    def test_disk_stats(self) -> None:
        """-v and --json have each disk's counts.  Damage is called repaired only while no copy is missing."""
        facts = served(hosts="aaa", files=[COPIES])
        stats = (DiskStats(0, 4, 2, 86_400_000), DiskStats(0), None)
        disks = tuple(evolve(disk, stats=each) for disk, each in zip(facts.layout.disks, stats, strict=True))
        disks = (evolve(disks[0], sync_time=2.04, is_slow=True), evolve(disks[1], sync_time=0.012), disks[2])
        facts = evolve(facts, layout=evolve(facts.layout, disks=disks))
        health = assess(facts)

        self.assertNotIn("scrub", show(health, BLANK))
        rows = r" 4 +2, repaired +19.* 1970-01-0.* 2.0 s, slow\n.* 0 +0 +19.* not yet +12 ms\n.* - +- +- +- +-\n"
        self.assertRegex(show(health, BLANK, is_verbose=True), rows)
        documents = command.health_document(health)["disks"]
        found = [(each["errors"], each["repaired"], each["scrub_ended"]) for each in documents]
        self.assertEqual(found, [(4, 2, "1970-01-02T00:00:00Z"), (0, 0, None), (None, None, None)])
        speeds = [(each["sync_seconds"], each["slow"]) for each in documents]
        self.assertEqual(speeds, [(2.04, True), (0.012, False), (None, False)])

        healing = assess(evolve(facts, healing=evolve(facts.healing, chunks=1)))
        self.assertEqual([healing.repaired(disk) for disk in disks], [None, 0, None])

    def test_healthy_is_short(self) -> None:
        """Disks are named and sorted by mount point.  Servers and access are left to -v, and to trouble."""
        member = {"name": "nasa-1.m1", "address": "a:1", "role": "leader", "applied": 1, "disk": None}
        document = BLANK | {"leader": "nasa-1.m1", "debt": {"chunks": 0}, "meta": [member]}
        document |= {"protected": True, "user": "admin"}
        facts = served(hosts="aaa", files=[COPIES])
        paths = ("/mnt/10", "/mnt/9", "/data")
        disks = tuple(evolve(disk, path=path) for disk, path in zip(facts.layout.disks, paths, strict=True))
        health = evolve(assess(evolve(facts, layout=evolve(facts.layout, disks=disks))), advice=())

        shown = show(health, document)
        self.assertRegex(shown, "\ndisk +state +used +free\n/data .*\n/mnt/9 .*\n/mnt/10 ")
        self.assertLessEqual(len([line for line in shown.splitlines() if line]), 10)
        for word in ("nasa-1", "term", "protected"):
            self.assertNotIn(word, shown)
            self.assertIn(word, show(health, document, is_verbose=True))
        self.assertRegex(show(assess(served("dead", hosts="aaa")), document), "\nnasa-1 +/mnt/1 +dead ")

    def test_full_disks_are_one_problem(self) -> None:
        """A trash that ends early for that reason is told, but not counted, and the cure is given once."""
        trash = TrashState(threat=TrashCause.DISKS, cut=TrashCut(TrashCause.DISKS, 3, 1))
        shown = show(assess(served(*["full"] * 4, trash=trash)), BLANK)
        self.assertRegex(shown, "(?s)\n1 problem needs you.*PROBLEM The trash erases files early")
        self.assertEqual(shown.count("Add a disk."), 1)

    def test_first_five_lines(self) -> None:
        """In trouble they say what happened, how the files stand and what to do, and no sentence twice."""
        mirror, sick = (Alarm("mirror", "m", "the mirror m is late"),), (Alarm("disk", "nasa-4", "it is slow"),)
        machine = {"hosts": "aabc", "seats": (0, 2, 3), "silent": [0]}
        no_leader = {"silent": [0, 1], "leader": None, "healing": None, "safety": None}
        lost = {"files": [(ONE, (0,))], "chunks": 1, "lost": 1}
        for states, more, happened, files, todo in (
            (["failed"], {}, "/mnt/1 on nasa has failed", "No file is lost", "mount an empty disk at /mnt/1"),
            (["dead"], {"chunks": 5}, "/mnt/1 on nasa is missing", "No file is lost", "Check the cable"),
            (["read-only"], {}, "takes no more writes", "No file is lost", "dfs --dir d whatif --lose /mnt/1"),
            (["dead", "dead"], machine, "nasa does not answer", "No file is lost", "`dfs serve` runs there"),
            (["full"] * 4, {}, "The disks are full", "All files can be read", "Add a disk"),
            (["dead"], lost, "cannot be read", "Too few of their copies", "dfs --dir d fsck"),
            ([], no_leader, "which is too few", "Stored files stay on the disks", "Bring back /mnt/1"),
            ([], {"chunks": 2, "aside": 2}, "no disk can take it", "All files can be read", "Add a disk"),
            ([], {"alarms": sick, "files": None}, "is in trouble", "All files can be read", "Check the disk"),
            ([], {"alarms": mirror}, "mirror m is late", "Every file survives", "dfs --dir d mirror list"),
            (["suspect"], {}, "is silent", "All files can be read", "dfs --dir d node maintenance nasa-1"),
        ):
            health = assess(served(*states, **{"files": [COPIES]} | more))
            lines = show(health, BLANK, ["--dir", "d"]).splitlines()[:5]
            self.assertIn(happened, lines[0])
            self.assertEqual(lines[0].startswith("PROBLEM "), bool(health.problems))
            self.assertRegex(lines[1], "needs? you")
            self.assertIn(files, " ".join(lines[:3]))
            self.assertIn(todo, " ".join(lines[2:]))
            sentences = re.findall(r"\S.*?(?:\.(?= )|$)", "\n".join(lines).replace("PROBLEM", ""), re.MULTILINE)
            self.assertEqual(len(sentences), len(set(sentences)), lines)


class StatusTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.world = World(1)
        self.cluster = SimulatedCluster(self.world)
        self.cluster.start()
        self.cluster.run(self.cluster.wait_ready())
        self.reader = self.world.host("reader")
        self.login = self.cluster.login

    def roles(self, address: str) -> list[str]:
        """The roles shown when this address alone is given."""
        document = self.world.run_until(status(self.reader.runtime, [address], self.login))
        assert document is not None
        return sorted(member["role"] for member in document["meta"])

    def look(self) -> Look:
        return self.do(look(self.reader.runtime, list(self.cluster.peers.values()), self.login))

    def do(self, coroutine):
        return self.world.run_until(Deferred.fromCoroutine(coroutine))

    def health(self, seen: Look):
        return assess(self.do(gather_facts(self.reader.runtime, seen, self.login)))

    def shown(self, seen: Look) -> str:
        return show(self.health(seen), seen.document(), is_verbose=True)

    @slow
    def test_versions(self) -> None:
        """Versions are shown only while they differ, also under a leader that is too old to tell any."""
        self.world.run(1.0)  # a chunk server tells its version only after it has registered
        seen = self.look()
        document = seen.document()
        self.assertEqual({each["version"] for each in document["meta"] + document["chunk_servers"]}, {__version__})
        self.assertNotIn(__version__, self.shown(seen))

        self.patch(heartbeat, "__version__", "10.0.1")
        self.world.clock.advance(2 * heartbeat.HEALTH_INTERVAL)
        seen = self.look()
        disks = ", ".join(each["name"] for each in document["chunk_servers"])
        members = ", ".join(self.cluster.meta)
        self.assertIn(f"version {__version__} on {members}\n        10.0.1 on {disks}\n", self.shown(seen))
        self.assertIn(" to 10.0.1, one at a time.", self.shown(seen))

    def test_slow_members(self) -> None:
        """A leader or a follower that answers late, as under load, is no problem."""
        leader = self.cluster.leader()
        for node in (leader, next(node for node in self.cluster.meta.values() if node is not leader)):
            handlers = node.program._service._handlers
            answer = handlers[GetStatus]

            async def late(*arguments, answer=answer):
                await self.cluster.sleep(1.5)
                return await answer(*arguments)

            handlers[GetStatus] = late
            health = self.health(self.look())
            self.assertEqual((health.problems, health.is_serving), ((), True))
            handlers[GetStatus] = answer

    def test_one_address_is_enough(self) -> None:
        """Members that were not given, but are named by the one that was, are asked too: only what is down is
        unreachable."""
        leader = self.cluster.leader()
        assert leader is not None
        given, other = (node for node in self.cluster.meta.values() if node is not leader)
        address = self.cluster.peers[given.host.name]
        self.assertEqual(self.roles(address), ["follower", "follower", "leader"])
        other.kill()
        self.assertEqual(self.roles(address), ["follower", "leader", "unreachable"])

    def test_only_waiting(self) -> None:
        """A disk that was replaced and is being filled needs nobody."""
        given = served("dead", hosts="aaaaa", chunks=5)
        disks = (*given.layout.disks[:4], evolve(given.layout.disks[4], path="/mnt/1"))
        health = assess(evolve(given, layout=evolve(given.layout, disks=disks)))
        said = "^PROBLEM .* was replaced.*\nNothing needs you now.\n.*\nto do   Wait: dfs repairs this by itself.\n"
        self.assertRegex(show(health, self.look().document()), said)

    def test_age_of_the_backup(self) -> None:
        """The text tells how old the backup of the metadata is, and nothing where none is expected."""
        self.assertNotIn("backup", self.shown(self.look()))
        files = self.cluster.run(self.cluster.client().enter())
        self.cluster.run(files.backups.make())
        self.assertRegex(self.shown(self.look()), r"\nbackup  of the metadata, \d+ s old; nothing has changed since\n")

    def test_stopped(self) -> None:
        """The first hint is to start `dfs serve`, and it is the only one if a disk has told the addresses."""
        for node in self.cluster.meta.values():
            node.kill()
        self.patch(command, "folder_login", lambda *_: self.login)
        os.makedirs(disk := self.mktemp())
        open(os.path.join(disk, DISK_FILE), "w").close()
        for words in ([], ["--dir", disk]):
            options, addresses = parse(["status", *words]), list(self.cluster.peers.values())
            asking = command._status(self.reader.runtime, addresses, options, settings_of(options))
            hint = self.assertRaises(Unavailable, self.do, asking).hint
            self.assertEqual((hint.startswith(START_SERVE), "--meta" in hint), (True, not words))

    def test_cause_without_any_member(self) -> None:
        """It comes from the `dfs serve` of this machine, but only for as long as that runs."""
        for node in self.cluster.meta.values():
            node.kill()
        self.patch(command, "folder_login", lambda *_: self.login)
        self.patch(os, "environ", {"XDG_CONFIG_HOME": self.mktemp()})
        options = parse(["status", "--json"])

        def hint() -> str:
            addresses = list(self.cluster.peers.values())
            asking = command._status(self.reader.runtime, addresses, options, settings_of(options))
            return self.assertRaises(Unavailable, self.do, asking).hint

        file = OutageFile()
        file.publish(self.login.cluster, ServeOutage("old-state", "a", ServeLine("nas", ("/mnt/1",))))
        self.assertRegex(hint(), "^The disks hold an older state .* `dfs serve --recover /mnt/1`")
        file.publish(self.login.cluster, None)
        self.assertTrue(hint().startswith(START_SERVE))

        # The installed service has a home folder of its own.
        home = self.mktemp()
        self.patch(os, "environ", {"XDG_CONFIG_HOME": f"{home}/.config"})
        file.publish(self.login.cluster, ServeOutage("old-state", "a", ServeLine("nas", ("/mnt/1",))))
        self.addCleanup(file.publish, self.login.cluster, None)
        self.patch(os, "environ", {"XDG_CONFIG_HOME": self.mktemp()})
        self.patch(command, "service_home", lambda: home)
        self.assertRegex(hint(), "^The disks hold an older state")

    def test_failed_disk(self) -> None:
        """The table has each server's folder and marks a failed disk; the repair line does not say "nothing to do"."""
        self.cluster.chunks["chunk-2"].host.disk.shut_down()
        self.world.run_until(self.cluster.sleep(1.5))
        shown = self.shown(self.look())
        self.assertRegex(shown, "^PROBLEM chunk-2 has failed. No file is lost.\n1 problem needs you.\n")
        for line in ("repair  not begun.*", "meta-3 .* /data", r"chunk-2 .* /data .* FAILED"):
            self.assertRegex(shown, f"(?m)^{line}$")

    def test_leader_without_address(self) -> None:
        """A leader whose name cannot be looked up here is named all the same, with the reason: it is no election."""
        leader = self.cluster.leader()
        assert leader is not None
        name = leader.host.name

        where = "gone.example:7000"

        def hide(view: Status) -> Status:
            members = (evolve(each, address=where) if each.name == name else each for each in view.members)
            return evolve(view, members=tuple(members))

        addresses = [address for each, address in self.cluster.peers.items() if each != name]
        views = self.world.run_until(Deferred.fromCoroutine(ask_all(self.reader.runtime, addresses, via=self.login)))
        views = [hide(view) for view in views if view.node != name]
        names = Names(self.reader.reactor, lambda _, host: fail(NameNotFound(host, "no such name")))
        found = Deferred.fromCoroutine(
            ask(evolve(self.reader.runtime, names=names), where, GetStatus(), Status, self.login)
        )
        problem = self.assertRaises(Disconnected, self.world.run_until, found).message
        shown = self.shown(Look(tuple(views), {where: problem}))
        self.assertIn(f"leader  {name} as the others say", shown)
        self.assertIn(f"{name} is unreachable: gone.example:7000 cannot be reached: the name gone.example", shown)

    def test_cancelled(self) -> None:
        """A question that is given up ends at once, and leaves no failure for the log."""
        asking = Deferred.fromCoroutine(ask_all(self.reader.runtime, list(self.cluster.peers.values()), via=self.login))
        asking.cancel()
        self.failureResultOf(asking, CancelledError)
        gc.collect()
        self.assertEqual(self.flushLoggedErrors(), [])

    def test_alarms(self) -> None:
        """All alarms of the leader are shown, and what the others say of themselves: a leader does not see how full
        their disks are (R32)."""
        addresses = list(self.cluster.peers.values())
        views = self.world.run_until(Deferred.fromCoroutine(ask_all(self.reader.runtime, addresses, via=self.login)))
        assert views is not None
        leader = next(view for view in views if view.node == view.leader)
        alarms = {view.node: (f"{view.node}: little room", "chunk-1: of a former leadership") for view in views}
        others = [alarms[view.node][0] for view in views if view is not leader]
        typed = {node: tuple(Alarm("disk", each.partition(":")[0], each) for each in alarms[node]) for node in alarms}
        given = [evolve(view, typed_alarms=typed[view.node]) for view in views]
        self.assertEqual(merge(given)["alarms"], [*alarms[leader.node], *others])

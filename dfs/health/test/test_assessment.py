"""The Health of each state of a cluster."""

from itertools import product

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.health import Losses, Survival, Tone
from dfs.health.assessment import assess, unreachable
from dfs.health.capacity import fitting, room_sentences
from dfs.health.mirror_status import MirrorStatus
from dfs.health.survival import limits_of_promise, metadata_fate, metadata_sentence, of_scheme, promise
from dfs.health.test.clusters import CODED, COPIES, ONE, SHARDS, SINGLE, THREE, TWO, facts, served
from dfs.protocol.messages import (
    Alarm,
    Backups,
    Coding,
    LostFiles,
    ProblemKind,
    SpaceSample,
    Unprotected,
    Usage,
)
from dfs.protocol.messages.space import FilledDisk, Remedy, SpaceUse, TrashCause, TrashCut, TrashState
from dfs.protocol.redundancy import PACKING_EFFICIENCY, Scheme
from dfs.test.marks import slow

NO_LEADER = {"leader": None, "healing": None, "safety": None}


def commands(given):
    health = assess(given)
    todo = (*(each for problem in health.problems for each in problem.advice), *health.advice)
    return [line for each in todo for line in each.lines()]


def identities(given):
    return [(problem.kind, problem.subject) for problem in assess(given).problems]


def outdated(given):
    return evolve(given, safety=evolve(given.safety, census=evolve(given.census, age_ms=1)))


def alarms(*pairs):
    return tuple(Alarm(kind, subject, f"{subject} is unwell") for kind, subject in pairs)


class VerdictTests(SynchronousTestCase):
    def test_headlines(self):
        """The worst that holds decides, and only a whole cluster has no tone."""
        for given, tone, headline in (
            (facts(), "", "No file lacks a copy or a shard."),
            (facts(files=[]), "", "Nothing is stored yet."),
            (facts(alarms=alarms(("mirror", "m"))), "doubt", "No file lacks a copy or a shard."),
            (facts("suspect", "suspect"), "doubt", "a and b are silent."),
            (served("suspect"), "doubt", "/mnt/1 on nasa is silent."),
            (served(*["suspect"] * 3, hosts="aabb"), "doubt", "nasa and /mnt/3 on nasb are silent."),
            (served("unheard"), "doubt", "/mnt/1 on nasa has not reported yet."),
            (facts("maintenance"), "doubt", "a is in maintenance."),
            (facts(counting=True), "doubt", "The copies are being counted."),
            (facts(healing=None), "doubt", "How safe the files are is not known yet."),
            (facts(chunks=1), "missing", "Some files are less safe than they should be."),
            (facts(chunks=5, single=2), "missing", "Some files would not survive a lost disk."),
            (served(silent=[0, 1], **NO_LEADER), "missing", "No file can be read or stored."),
            (facts(chunks=5, aside=5), "missing", "Some files lack a copy or a shard, and no disk can take it."),
            (facts("dead", chunks=5), "missing", "a at a:1 is dead. No file is lost."),
            (facts("dead", counting=True), "missing", "a at a:1 is dead. The files are being checked."),
            (served("failed", files=[SHARDS]), "missing", "/mnt/1 on nasa has failed. No file is lost."),
            (served("dead", chunks=1), "missing", "/mnt/1 on nasa is missing. No file is lost."),
            (facts("dead", chunks=5, lost=1), "missing", "Some files cannot be read."),
            (served("failed", files=[(ONE, (0,))]), "missing", "Some files cannot be read."),
            (served(*["nearly full"] * 4), "doubt", "The disks are nearly full."),
            (served(*["full"] * 4), "missing", "The disks are full. Uploads are refused."),
        ):
            found = assess(given).verdict
            self.assertEqual((found.tone, found.headline), (tone, headline))

    def test_what_files_survive(self):
        """It is told from where the pieces lie, for the weakest file, and no more than the names survive."""
        for given, headline in (
            (facts(files=[COPIES, SHARDS]), "Every file survives the loss of any two disks or two machines."),
            (facts(hosts="aaaa", files=[COPIES, SHARDS]), "Every file survives the loss of any two disks."),
            (facts(hosts="aabb", files=[SHARDS]), "Every file survives the loss of any two disks or one machine."),
            (facts(hosts="aaaa", files=[(Scheme(2, 1), (0, 1, 2))]), "Every file survives the loss of any one disk."),
            (facts(files=[COPIES, SINGLE]), "100 B of files would not survive a lost disk."),
            (facts(hosts="aaaa", drives="1111", files=[COPIES]), "All files are on one disk."),
            (facts(hosts="aaaa", drives="1112", files=[COPIES]), "The files would not survive a lost disk."),
            (facts(hosts="aaaa", drives="1122", files=[COPIES]), "Every file survives the loss of any one disk."),
            (facts(seats=(0,), files=[COPIES]), "The list of the files is on one disk only."),
        ):
            self.assertEqual(assess(given).verdict.headline, headline)

    def test_outdated_count(self):
        """However young it is, the verdict says that files have changed.  It never makes the files empty ones."""
        for given in (served(files=[COPIES]), served(files=[SINGLE]), served(*["full"] * 4, files=[COPIES])):
            self.assertNotIn("have changed", assess(given).verdict.detail)
            self.assertIn("This was counted 5 s ago. Files have changed since.", assess(outdated(given)).verdict.detail)
        health = assess(outdated(evolve(served(files=[]), files=2100)))
        self.assertEqual((health.verdict.headline, health.survives), ("No file lacks a copy or a shard.", None))
        self.assertIn("Files have changed since the last count.", health.verdict.detail)

    def test_no_promise_in_doubt(self):
        """Files are called readable only where that is known."""
        self.assertIs(assess(facts("dead", chunks=5)).can_read, True)
        self.assertIs(assess(facts("dead", "suspect", chunks=5, files=[COPIES])).can_read, True)
        for given in (
            facts("dead", "suspect", chunks=5),
            facts("failed"),
            facts("unheard"),
            facts("dead", chunks=5, counting=True),
            facts("dead", "suspect", files=[(TWO, (0, 1))]),
        ):
            health = assess(given)
            self.assertIsNone(health.can_read)
            self.assertNotRegex(repr(health.verdict), "No file is lost|files can be read|Every file")

    def test_only_copy_is_silent(self):
        """Files that need a silent disk are said to wait for it, and no healing is promised."""
        only = {"files": [(ONE, (0,))], "dead_in_ms": 19_000}
        for given in (
            served("suspect", **only),
            served("suspect", silent=[0], **only),
            served("suspect", chunks=1, **only),
            served("suspect", hosts="abbb", silent=[0], **only),
            served("maintenance", **only),
        ):
            health = assess(given)
            self.assertIn("Some files cannot be read while /mnt/1 on nasa is away.", health.verdict.detail)
            self.assertNotRegex(repr(health), "starts to heal|repairs this by itself|being checked|into maintenance")
        self.assertIn("starts to heal", assess(served("suspect", files=[COPIES])).verdict.detail)

    def test_complete(self):
        """The answer is not complete while a disk is silent, or while it is open whether the files can be read."""
        for given, is_complete in (
            (served(), True),
            (served("dead", chunks=1, lost=1), True),
            (served("maintenance", files=[COPIES]), True),
            (served("maintenance", files=[(ONE, (0,))]), False),
            (served("suspect", files=[COPIES]), False),
            (served(counting=True), False),
        ):
            self.assertIs(assess(given).is_complete, is_complete)

    def test_erased_since_the_count(self):
        """An outdated census that holds a lost file does not keep the answer open for ever."""
        given = served(files=[(ONE, ())])
        self.assertIs(assess(given).can_read, False)
        health = assess(evolve(given, safety=evolve(given.safety, census=evolve(given.census, age_ms=90_000))))
        self.assertEqual((health.can_read, health.is_complete), (True, True))

    def test_progress(self):
        """The detail says what dfs does, and for how long."""
        for given, words in (
            (served("dead", chunks=5, left_ms=118_000), "5 chunks lack a copy. Healed in about 2 min"),
            (served("dead", chunks=5, aside=5), "Healing waits for a disk that can take the data."),
            (facts(chunks=5, single=2), "2 chunks have only one copy."),
            (served("dead", chunks=2, single=2, files=[SHARDS]), "Some files would not survive another loss."),
            (served("dead"), "Its data is on the other disks now."),
            (served("failed", dead_in_ms=19_000), "In about 20 s the cluster starts to heal."),
            (served("failed", hosts="aaa", dead_in_ms=19_000), "If that lasts, healing needs another disk."),
            (facts(hosts="aaaa", drives="1111", files=[COPIES]), "The 4 chunk servers share it."),
        ):
            self.assertIn(words, assess(given).verdict.detail)

    def test_exposed(self):
        """Files that wait for a safer scheme are told of.  It needs a person only if the conversion is stuck."""
        for exposed, obstacle, tone in ((0, "", ""), (2048, "", ""), (2048, "too few disks", "doubt")):
            given = facts(files=[COPIES], coding=Coding((1, 1, 1), 4096, False, obstacle, (), exposed))
            found = assess(given).verdict
            self.assertEqual("2.0 KiB are less safe than intended" in found.detail, exposed > 0)
            self.assertEqual((found.tone, commands(given)), (tone, ["dfs redundancy"] * bool(obstacle)))
        for state in ("unheard", "suspect"):
            self.assertEqual(identities(facts(state, files=[COPIES], coding=given.coding)), [])


class SurvivalTests(SynchronousTestCase):
    def test_losses(self):
        """The bytes, the names and the service each have their own limit, as (disks, machines)."""
        for given, files, names, without_pause in (
            (served(hosts="a", files=[(ONE, (0,))], scheme=ONE), (0, 0), (0, 0), (0, 0)),
            (served(hosts="aa", files=[(TWO, (0, 1))], scheme=TWO), (1, 0), (1, 0), (0, 0)),
            (served(hosts="aaa", files=[(ONE, (0,))]), (0, 0), (2, 0), (0, 0)),  # disks were just added
            (served(files=[SHARDS]), (2, 0), (2, 0), (1, 0)),
            (served(files=[], scheme=CODED), (2, 0), (2, 0), (1, 0)),
            (served(hosts="aaaab", seats=(0, 1, 4), files=[SHARDS]), (2, 0), (2, 1), (1, 0)),
            (served(hosts="aab", files=[COPIES]), (2, 1), (2, 1), (1, 0)),
            (served(hosts="abc", files=[COPIES]), (2, 2), (2, 2), (1, 1)),
            (served(hosts="aaaaaa", files=[(Scheme(3, 3), range(6))]), (3, 0), (2, 0), (1, 0)),
            (served("dead", silent=[0], files=[SHARDS]), (1, 0), (1, 0), (0, 0)),
            (served("failed", files=[SHARDS]), (1, 0), (1, 0), (0, 0)),
            (served("alive", "alive", "alive", "suspect", files=[SHARDS]), (1, 0), (2, 0), (1, 0)),
            (served("full", "full", files=[SHARDS]), (2, 0), (2, 0), (0, 0)),
        ):
            self.assertEqual(assess(given).survives, Survival(Losses(*files), Losses(*names), Losses(*without_pause)))

    def test_full_disk_and_lowered_quorum(self):
        """A full disk counts for the quorum.  So uploads stop if only one disk with space is left beside it."""
        for state, machines in (("alive", 1), ("full", 0)):
            given = served(state, hosts="abc", files=[COPIES])
            given = evolve(given, safety=evolve(given.safety, lowers_quorum=True))
            self.assertEqual(assess(given).survives.without_pause.machines, machines)

    def test_unequal_machines(self):
        """A code whose shards lie on one machine is not said to survive it."""
        found = assess(served(hosts="aaaab", seats=(0, 1, 4), files=[SHARDS])).verdict
        self.assertEqual(found.headline, "Every file survives the loss of any two disks.")
        self.assertIn("Some files would not survive the loss of a whole machine.", found.detail)

    def test_names_limit_a_promise(self):
        """A scheme with three parity shards is promised only together with the limit of three members."""
        layout = served(hosts="aaaaaa").layout
        self.assertIn("metadata, which survives the loss of any two disks", limits_of_promise([Scheme(3, 3)], layout))
        self.assertEqual(limits_of_promise([Scheme(4, 2), THREE], layout), "")

    def test_scheme_that_cannot_be_met(self):
        """With fewer disks than pieces nothing is promised for now.  A short silence does not count."""
        short, silent = (served(state, state, hosts="aaa").layout for state in ("dead", "suspect"))
        self.assertEqual(promise(THREE, [1], short), "the loss of any two disks once 3 disks work")
        self.assertEqual(limits_of_promise([THREE, ONE], short), "3 copies cannot be met now, with 1 disk in service.")
        self.assertEqual(promise(THREE, [3], silent), "the loss of any two disks")
        self.assertEqual(limits_of_promise([THREE], silent), "")

    def test_shared_drives(self):
        """What a scheme survives counts physical disks, however many servers each has."""
        for hosts, drives, scheme, survived in (
            ("aaaa", "1234", THREE, 2), ("aaaa", "1111", THREE, 0), ("aaaa", "1122", THREE, 1),
            ("aaaa", "1112", CODED, 0), ("aabc", "1111", THREE, 2), ("aa", "12", THREE, 1),
        ):  # fmt: skip
            layout = facts(hosts=hosts, drives=drives).layout
            self.assertEqual(of_scheme(scheme, layout).disks, survived, (hosts, drives))

    def test_metadata(self):
        """It is said which loss stops the cluster, although the files survive it."""
        for hosts, ending in (
            ("abc", "One may fail without a pause. More would stop the cluster."),
            ("aab", "One may fail, but the cluster stops without a."),
            ("ab", "the cluster stops until it is back or recovered."),
        ):
            self.assertTrue(metadata_sentence(facts(hosts=hosts).layout).endswith(ending), hosts)

    def test_no_recovery_from_a_lost_disk(self):
        """A recovery is promised only where another disk would be left."""
        self.assertNotIn("recover", metadata_sentence(served(hosts="a", seats=(0,)).layout))
        self.assertIn("--recover", metadata_sentence(served(hosts="aa", seats=(0,)).layout))

    def test_fate_of_the_metadata(self):
        """Users and keys are called lost only if no backup would bring them back.  A pair needs no recovery."""
        four, pair, every = served().layout, served(hosts="aa").layout, {f"nasa-{each}.m1" for each in "123"}
        for layout, lost, disks_left, backups, backups_left, said in (
            (four, {"nasa-1.m1"}, 3, 1, 1, "^$"),
            (four, every - {"nasa-3.m1"}, 2, 1, 1, "stop until `dfs serve --recover` goes on"),
            (pair, {"nasa-1.m1"}, 1, 1, 1, "go on by itself"),
            (four, every, 1, 2, 1, "`dfs serve --recover` would restore names, users, keys and settings"),
            (four, every, 1, 2, 0, "--recover` would find .* lost, because their backups would be lost"),
            (four, every, 1, 0, 0, "--recover` would find .* no backup yet; `dfs meta backup`"),
            (four, every, 0, 1, 0, "^No disk would be left"),
            (facts().layout, {"a.m1", "b.m1", "c.m1"}, 1, 1, 1, "settings would be lost; only `dfs rebuild`"),
        ):
            self.assertRegex(metadata_fate(layout, lost, disks_left, backups, backups_left), said)
        for disks_left in 0, 1:
            said = metadata_fate(four, every, disks_left, 0, 0, "usb")
            self.assertRegex(said, "would have to be restored from the backup usb.$")


class RoomTests(SynchronousTestCase):
    def test_fitting(self):
        """A disk holds one piece and a machine only its share; a drive counts once; too few disks hold copies."""
        for hosts, drives, rooms, scheme, expected in (
            ("abcd", "1234", (90,) * 4, THREE, 120),
            ("abcd", "1234", (900, 10, 10, 10), THREE, 15),
            ("", "", (), THREE, 0),
            ("aaaa", "1111", (120,) * 4, THREE, 40),
            ("abcd", "1234", (100,) * 4, CODED, 200),
            ("abcd", "1234", (100,) * 4, Scheme(4, 2), 133),
            ("aaabc", "12345", (900, 900, 900, 10, 10), CODED, 40),
        ):
            disks = facts(hosts=hosts, drives=drives).layout.disks
            disks = [evolve(disk, free=room) for disk, room in zip(disks, rooms, strict=True)]
            self.assertEqual(fitting(scheme, disks), int(PACKING_EFFICIENCY * expected))

    def test_no_growth_by_a_loss(self):
        """With a disk too few, new files get two copies, and no room for three is told."""
        whole, short = (assess(served(*states, hosts="aaa")).room for states in ((), ("dead",)))
        self.assertEqual((whole.fits, whole.written), (95, THREE))
        self.assertEqual((short.fits, short.written, short.scheme), (0, TWO, THREE))

    def test_filling(self):
        """Full disks are a problem once the others cannot hold the scheme, and uploads stop at the write quorum."""
        for states, tones, can_upload in (
            (["full"], [], True),
            (["nearly full"] * 2, [Tone.DOUBT], True),
            (["full"] * 2, [Tone.DOUBT], True),
            (["full"] * 3, [Tone.MISSING], False),
        ):
            health = assess(served(*states))
            self.assertEqual([(each.kind, each.tone) for each in health.problems], [("full", each) for each in tones])
            self.assertEqual((health.can_upload, health.room.fits > 0), (can_upload, states.count("full") < 2))

    def test_trash_adds_to_the_room(self):
        """A mount's ``df`` counts the trash as free, so the status says what a large one adds."""
        for trash, expected in ((1 << 40, "Up to 1.0 TiB more fit when the trash gives way."), (1000, "")):
            self.assertEqual(room_sentences(assess(served(hosts="aaa", space=SpaceUse(trash=trash))).room), expected)

    def test_forecast(self):
        """A problem of filling disks says how long the room lasts."""
        samples = tuple(SpaceSample(hour, 300 - (48 - hour)) for hour in range(48))
        (problem,) = assess(served(*["nearly full"] * 4, samples=samples, hour=48)).problems
        self.assertEqual(problem.effect, "There is free space for about 3 B more, which lasts about 9 h.")

    def test_what_holds_the_space(self):
        """The notice says what holds the space.  A command that erases comes last, and says what it erases."""
        space = SpaceUse(files=1024, versions=4096, remedy=Remedy.DROP_VERSIONS, place="my box/", frees=4096)
        (problem,) = assess(served(*["full"] * 4, space=space)).problems
        self.assertIn("versions 4.0 KiB, files 1.0 KiB", problem.sentence)
        self.assertNotIn("history drop", problem.sentence)
        self.assertEqual(problem.advice[-1].lines(), ["dfs history drop 'my box/' --before now --versions"])
        self.assertIn("for good", problem.advice[-1].text)

    def test_mirror_holds_the_space(self):
        """The first step loses nothing.  The second says that the backup stops."""
        space = SpaceUse(snapshots=4096, remedy=Remedy.REMOVE_MIRROR, place="cloud", frees=4096)
        (problem,) = assess(served(*["full"] * 4, space=space)).problems
        commands = [each.lines() for each in problem.advice[:2]]
        self.assertEqual(commands, [["dfs mirror list"], ["dfs mirror remove cloud"]])
        self.assertIn("The backup stops", problem.advice[1].reason)

    def test_other_programs(self):
        """Their disks are named by mount point and machine.  They come first where they hold more of them than dfs."""
        filled = FilledDisk("nasb-3", "/mnt/3/chunks at b"), FilledDisk("nasa-1", "/mnt/1/chunks at a")
        what = "what other programs have stored on /mnt/1 on nasa and /mnt/3 on nasb."
        for other, steps in (
            (151, [f"Move or remove {what}", "Or add a disk."]),
            (150, ["Add a disk.", f"Or move or remove {what}"]),
        ):
            space = SpaceUse(other=other, remedy=Remedy.REMOVE_OTHER_FILES, filled=filled)
            (problem,) = assess(served(*["full"] * 4, hosts="aabb", space=space)).problems
            self.assertEqual([each.text for each in problem.advice], steps)
            self.assertIn(f"other programs {other} B", problem.sentence)

    def test_all_that_is_erased(self):
        """Each erasing command also ends what is in the trash, and its advice says so."""
        for remedy, said in (
            (Remedy.EMPTY_TRASH, "the files in the trash"),
            (Remedy.END_UPLOADS, "all files in the trash and the unfinished uploads"),
            (Remedy.DROP_HISTORY, "its deleted files, snapshots"),
            (Remedy.DROP_VERSIONS, "its deleted files, older versions, snapshots"),
        ):
            (problem,) = assess(served(*["full"] * 4, space=SpaceUse(remedy=remedy, place="p/"))).problems
            self.assertIn(said, problem.advice[-1].text)

    def test_trash(self):
        """A trash that has ended early is a problem, also with room.  A limit is one before it erases anything."""
        disks, cut = TrashCause.DISKS, TrashCut(TrashCause.DISKS, 3, 1)
        for state, trash, kinds in (
            ("nearly full", TrashState(threat=disks, cut=cut), ["full", "trash"]),
            ("nearly full", TrashState(threat=disks), ["full"]),
            ("alive", TrashState(cut=cut), ["trash"]),
            ("alive", TrashState(9, 5, TrashCause.SETTING), ["trash"]),
            ("alive", TrashState(9, 5, TrashCause.TABLES), ["trash"]),
            ("alive", TrashState(5, 5), []),
        ):
            self.assertEqual([kind for kind, _ in identities(served(*[state] * 4, trash=trash))], kinds)

    def test_too_few_disks(self):
        """With one of two disks left, uploads are refused, and no advice lowers the scheme of the stored files."""
        given = served("dead", hosts="aa", seats=(1,), scheme=TWO, chunks=1, aside=1)
        self.assertEqual(identities(given), [("too-few-disks", ""), ("disk", "nasa-1")])
        self.assertEqual((assess(given).can_upload, commands(given)), (False, []))
        self.assertIn("Bring a disk back, or add one.", assess(given).problems[0].sentence)

    def test_writer_with_its_own_number(self):
        """What is said of new files holds for the copies that the writer asks for."""
        health = assess(served(hosts="aaa", files=[], replication=1))
        self.assertEqual((health.room.written, health.survives.files), (ONE, Losses(0, 0)))
        self.assertIn("New files would not survive a lost disk.", health.verdict.detail)

    def test_one_server_by_hand(self):
        """A single chunk server without a default scheme is no problem: its writers ask for one copy."""
        given = facts(hosts="a", safety=None)
        self.assertEqual((identities(given), assess(given).can_upload), ([], None))


class ProblemTests(SynchronousTestCase):
    def test_one_dead_disk(self):
        """From its first sign until it is forgotten, a disk with its member and its alarms is one problem."""
        raised = alarms(("disk", "nasa-1"), ("member", "nasa-1.m1"), ("metadata-disk", "nasa-1.m1"))
        unused = alarms(("unused-folder", "a:/mnt/1"), ("healing", ""))
        replaced = served("dead", hosts="aaaaa", chunks=5)
        disks = (*replaced.layout.disks[:4], evolve(replaced.layout.disks[4], path="/mnt/1"))
        replaced = evolve(replaced, layout=evolve(replaced.layout, disks=disks))
        for given in (
            served(silent=[0]),
            served("unheard", alarms=unused),
            served("failed", silent=[0], alarms=raised),
            served("suspect", silent=[0], alarms=unused),
            served("dead", silent=[0], alarms=raised + unused, chunks=5, single=5, aside=5),
            served("dead"),
            replaced,
        ):
            self.assertEqual(identities(given), [("disk", "nasa-1")])
        self.assertIn("was replaced", assess(replaced).problems[0].summary)

    def test_member_of_a_replaced_disk(self):
        """It needs nobody, neither before its disk counts as dead nor after that is forgotten."""
        given = served("suspect", hosts="aaaaa", silent=[0], files=[COPIES])
        disks = (*given.layout.disks[:4], evolve(given.layout.disks[4], path="/mnt/1"))
        for known in disks, disks[1:]:
            (problem,) = assess(evolve(given, layout=evolve(given.layout, disks=known))).problems
            self.assertEqual([each.text for each in problem.advice], ["Wait: dfs repairs this by itself."])

    def test_one_machine(self):
        """A machine that is gone is one problem with its disks, its member and its gateway."""
        raised = alarms(("gateway", "b:9443"), ("gateway", "a:9443"))
        for state in ("suspect", "dead"):
            given = served("alive", "alive", state, state, hosts="aabb", silent=[2], alarms=raised)
            self.assertEqual(identities(given), [("machine", "b"), ("gateway", "a:9443")])
        self.assertIn("Check that nasb can be reached", assess(given).problems[0].sentence)

    def test_machine_is_off_for_a_swap(self):
        """A failed disk shows that its machine runs only while that is heard.  The good disk is not to be replaced."""
        for state in ("suspect", "dead"):
            off = served(state, "failed", hosts="aabc", seats=(0, 2, 3), silent=[0])
            self.assertEqual(identities(off), [("machine", "a")])
            self.assertNotIn("empty disk", repr(assess(off).problems))
            self.assertEqual(identities(facts(state, "failed", hosts="aabc", seats=(2, 3))).count(("disk", "a")), 0)
        alone = served("failed", hosts="abc", silent=[0])
        self.assertEqual(identities(alone), [("machine", "a")])
        heard = evolve(alone, layout=evolve(alone.layout, gateway_hosts=frozenset("abc")))
        self.assertEqual(identities(heard), [("disk", "nasa-1")])
        self.assertEqual(identities(facts("failed", silent=[0]))[0], ("disk", "a"))

    def test_machine_without_a_member(self):
        """A machine that has only chunk servers is one problem too."""
        self.assertEqual(identities(facts("dead", "dead", hosts="aabc", seats=(2, 3))), [("machine", "a")])

    def test_short_silence(self):
        """A disk that is silent for a moment, maintenance and healing under way need nobody."""
        for given in (facts("suspect"), facts("maintenance"), served("unheard"), facts(chunks=5)):
            self.assertEqual(identities(given), [])

    def test_too_old(self):
        """Servers that are refused as too old are one problem.  The advice neither gives them up nor recovers."""
        for state in {}, NO_LEADER:
            given = served("dead", "dead", hosts="abcc", silent=[0, 1], **state)
            layout = given.layout
            old = [("too-old", each.name) for each in (*layout.disks[:2], *layout.members[:2])]
            given = evolve(given, alarms=alarms(*old))
            self.assertEqual(identities(given), [("too-old", ""), *[("no-leader", "")] * bool(state)])
            self.assertIn("Upgrade dfs on nasa and nasb", assess(given).problems[0].sentence)
            self.assertEqual(commands(given), [])

    def test_alarms_name_mount_points(self):
        """The names that `dfs serve` has made up stay only in commands and paths."""
        said = "nasa-1.m1 cannot reach nasa-2: see /mnt/nasa-2 and `dfs retire nasa-2`"
        (problem,) = assess(served(alarms=(Alarm("mtu", "", said),))).problems
        expected = "The metadata server on /mnt/1 on nasa cannot reach /mnt/2 on nasa: see /mnt/nasa-2 and `dfs retire"
        self.assertEqual(problem.summary, f"{expected} nasa-2`.")

    def test_identity_of_alarms(self):
        """Mirrors whose names differ by a figure are two problems.  A newer server's kind of alarm does no harm."""
        self.assertEqual(len(identities(facts(alarms=alarms(("mirror", "2025"), ("mirror", "2026"))))), 2)
        self.assertEqual(identities(facts(alarms=alarms(("novel", "a")))), [("other", "novel a")])

    def test_fork_explains_tables_that_differ(self):
        """The owner gets one advice, not two that contradict each other."""
        differ, fork = (ProblemKind.METADATA_DIFFERS, ""), (ProblemKind.FORKED, "a:/mnt/1/aside")
        self.assertEqual(identities(facts(alarms=alarms(differ))), [(ProblemKind.METADATA_DIFFERS.value, "")])
        self.assertEqual(identities(facts(alarms=alarms(differ, fork))), [("forked", "")])

    def test_fork_explains_a_silent_member(self):
        """The member of the other state's disk was stopped on purpose.  Any other one is a problem of its own."""
        fork = alarms((ProblemKind.FORKED, "a:/mnt/1/metadata.before-recovery"))
        self.assertEqual(identities(served(silent=(0,), alarms=fork)), [("forked", "")])
        self.assertEqual(identities(served(silent=(1,), alarms=fork)), [("disk", "nasa-2"), ("forked", "")])

    def test_folder_of_a_fork(self):
        """It is named like a disk.  The address stays for a machine that the cluster does not know."""
        for host, expected in ("a", "/mnt/1/aside on nasa holds"), ("z", "z:/mnt/1/aside holds"):
            fork = Alarm(ProblemKind.FORKED, f"{host}:/mnt/1/aside", f"it has forked: {host}:/mnt/1/aside holds more")
            self.assertIn(expected, assess(served(alarms=(fork,))).problems[0].effect)

    def test_commands_of_a_fork(self):
        """The served state is the leader's, since another voter may be the other side.  The look has its own port."""
        given = served(hosts="abc", leader="nasb-2.m1", alarms=alarms((ProblemKind.FORKED, "a:/mnt/1/aside")))
        self.assertEqual(commands(given)[:3], [
            "dfs serve --read-only --from /mnt/1/aside --gateway 127.0.0.1:0 --https off /mnt/1",
            "dfs serve --recover --from /mnt/2/metadata /mnt/2",
            "dfs serve --recover --from /mnt/1/aside /mnt/1",
        ])  # fmt: skip

    def test_fork_on_an_unused_disk(self):
        """The command names that disk too.  A `dfs serve` that is started by it would refuse otherwise."""
        given = served(hosts="abc", leader="nasb-2.m1", alarms=alarms((ProblemKind.FORKED, "a:/mnt/6/metadata")))
        self.assertEqual(commands(given)[2], "dfs serve --recover --from /mnt/6/metadata /mnt/1 /mnt/6")

    def test_every_alarm_has_advice(self):
        """An alarm states a fact, so each kind needs a step."""
        subjects = {"metadata-space": "nasa-1.m1", "metadata-set-aside": "a:/mnt/1/aside"}
        found_by_clients = ("no-leader", "machine", "disk", "member", "unreadable", "healing", "conversion", "full")
        found_by_clients += ("too-few-disks", "trash", "metadata-backup", "too-old", "read-only")
        of_other_releases = ("metadata-outdated", "outdated-folder", "other")
        for kind in set(ProblemKind) - {*found_by_clients, *of_other_releases, ProblemKind.LOST_ADDRESS}:
            (problem,) = assess(served(alarms=alarms((kind, subjects.get(kind, "nasa-1"))))).problems
            self.assertTrue(problem.advice, kind)

    def test_lost_address(self):
        """It comes first, with a step, as the cause of another machine's silence.  Alone it is no problem."""
        lost = alarms((ProblemKind.LOST_ADDRESS, "b"))
        cause, silence = assess(served("dead", "dead", hosts="aabb", seats=(2, 3), alarms=lost)).problems
        self.assertEqual((cause.kind, cause.subject, silence.subject), (ProblemKind.LOST_ADDRESS, "b", "a"))
        self.assertIn("nasb", cause.advice[0].text)
        self.assertEqual(identities(served(hosts="aabb", alarms=lost)), [])

    def test_network_advice(self):
        """It names the machines and the address, which the alarm's subject does not."""
        for kind, subject, words in (
            ("broken-link", "nasa-1 to nasb-2", "let nasa connect to b:2."),
            ("mtu", "nasa-1 and nasb-2", "On nasa, run `ping -M do -s 1472 b`"),
            ("slow-link", "nasb-2", "the network link of nasb:"),
        ):
            (problem,) = assess(served(hosts="abcd", files=[COPIES], alarms=alarms((kind, subject)))).problems
            self.assertIn(words, problem.advice[0].text)
            self.assertIn("No file is lost.", problem.effect)

    def test_hardware(self):
        """The notice of a dead disk says where it is mounted and what is printed on it."""
        given = served("failed", files=[SHARDS])
        disks = (evolve(given.layout.disks[0], model="WDC WD40", serial="X7"), *given.layout.disks[1:])
        (problem,) = assess(evolve(given, layout=evolve(given.layout, disks=disks))).problems
        self.assertRegex(problem.sentence, "^/mnt/1 on nasa has failed. No file is lost. .*WDC WD40, serial X7")

    def test_reason_of_a_failure(self):
        """What the system says of a disk is in its notice."""
        for given in (served("failed"), facts("failed")):
            self.assertIn("The system says: Input/output error.", assess(given).problems[0].sentence)
        self.assertIn("The system says: Read-only file system.", assess(served("read-only")).problems[0].sentence)

    def test_size_of_a_loss(self):
        """The owner hears how much cannot be read, where that is counted."""
        given = served("dead", files=[(ONE, (0,)), (ONE, (0,)), COPIES], chunks=3, lost=2)
        self.assertIn("That affects 200 B,", assess(given).verdict.detail)
        self.assertNotIn("That affects", assess(outdated(given)).verdict.detail)

    def test_loss_of_deleted_files(self):
        """Present files are called unaffected only by a fresh count, and not while they depend on a silent disk."""

        def counted(*states):
            given = served(*states, files=[(ONE, (0,)), (ONE, (1,))], chunks=1, lost=1)
            return evolve(given, safety=evolve(given.safety, census=evolve(given.census, lost=LostFiles(past=1))))

        for given, said in (
            (counted("dead"), "1 deleted or replaced file cannot be read."),
            (outdated(counted("dead")), "Some files cannot be read."),
            (counted("dead", "suspect"), "Some files cannot be read."),
        ):
            loss, disk = assess(given).problems
            self.assertEqual((loss.summary, disk.effect), (said, said))
            self.assertEqual("No present file" in loss.effect, "deleted" in said)
            self.assertIn(f"Too few of {'its' if said.startswith('1') else 'their'} copies", loss.effect)

    def test_no_leader(self):
        """It is one problem, whether some members answer or none."""
        raised = alarms(("no-leader", "nasa-3.m1"), ("member", "nasa-1.m1"), ("disk", "nasa-1"))
        health = assess(served("suspect", "suspect", silent=[0, 1], alarms=raised, **NO_LEADER))
        for each in (health, unreachable(health, "no answer"), unreachable(None, "no answer")):
            self.assertEqual([(problem.kind, problem.subject) for problem in each.problems], [("no-leader", "")])
            self.assertEqual((each.is_serving, each.is_complete, each.can_read), (False, False, False))

    def test_no_leader_on_full_disks(self):
        """Full disks are named as the reason, and are no problems of their own."""
        given = served(alarms=alarms(*(("metadata-space", f"nasa-{each}.m1") for each in "12")), **NO_LEADER)
        (problem,) = assess(given).problems
        self.assertIn("Free space on the disks of /mnt/1 on nasa and /mnt/2 on nasa.", problem.sentence)

    def test_slow_leader(self):
        """A leader that the others follow is not called missing, and no recovery is advised."""
        given = served(silent=[0, 1], followed="nasa-1.m1", **NO_LEADER)
        self.assertEqual((identities(given), commands(given)), ([("member", "nasa-1.m1")], []))
        self.assertIsNone(assess(given).can_read)


class AdviceTests(SynchronousTestCase):
    def test_fits_the_start(self):
        """Each kind of cluster is advised only commands that work there."""
        for given, expected in (
            (served("dead"), ["dfs retire nasa-1"]),
            (facts("dead"), ["dfs node remove a"]),
            (facts("failed"), []),
            (facts(silent=[0, 1], **NO_LEADER), []),
            (facts(alarms=alarms(("mirror", "m"))), ["dfs mirror list"]),
            (facts(alarms=alarms(("replaced-folder", "a/7"))), ["dfs node remove a/7"]),
            (served(alarms=alarms(("drain", "nasa-1"))), ["dfs node undrain nasa-1"]),
        ):
            self.assertEqual(commands(given), expected)

    def test_mirror_is_advised_once(self):
        """The first copy of a bucket can take days.  Meanwhile its owner is not told to add a mirror."""
        waiting = Unprotected((Usage("photos/", 1, 100, None),), False)
        for folder, target, is_advised in (("*", "", True), ("other/", "s3://b", True), ("*", "s3://b", False)):
            mirror = MirrorStatus("m", folder, "", target, "first round", 1.0, 3600.0, None, 0, 0, "", None)
            advice = assess(served(hosts="aaaa", mirrors=(mirror,), unprotected=waiting)).advice
            self.assertEqual(any("Add a backup" in each.text for each in advice), is_advised, (folder, target))

    @slow
    def test_speaks_of_serve(self):
        """Under `dfs serve` no sentence names another way to start servers, or `rebuild` in place of `--recover`."""
        troubles = [{}, {"silent": [0]}, {"silent": [0, 1], **NO_LEADER}, {"chunks": 2, "aside": 2, "single": 1}]
        kinds = [kind for kind in ProblemKind if kind is not ProblemKind.UNKNOWN_REPLICAS]  # a rebuild adds their files
        troubles += [{"alarms": alarms((kind, "nasa-1"))} for kind in kinds]
        shapes = [("a", (0,)), ("aa", (0,)), ("aa", (0, 1)), ("aaaaaa", (0, 1, 2)), ("aabbcc", (0, 2, 4))]
        states = ((), ("dead",), ("dead", "dead"), ("suspect",), ("failed",), ("read-only",), ("full",))
        for (hosts, seats), state, trouble in product(shapes, states, troubles):
            scheme = Scheme.copies(min(len(hosts), 4))
            given = served(*state, hosts=hosts, seats=seats, files=[(scheme, range(scheme.pieces))], **trouble)
            health, layout = assess(given), given.layout
            said = [health.verdict, health.problems, health.advice, unreachable(health, "").problems]
            text = repr([*said, metadata_sentence(layout), limits_of_promise([scheme], layout)])
            self.assertNotRegex(text, "dfs.{1,4}cluster|twistd|systemd|rebuild")

    def test_retire_only_when_safe(self):
        """Not while the disk holds what the others lack, nor if too few would be left."""
        for given in (served("dead", chunks=1), served("dead", counting=True), served("dead", scheme=CODED)):
            self.assertEqual(commands(given), [])

    def test_keep_the_disk(self):
        """The owner is told not to erase a disk unless all files are known to be readable without it."""
        for files, is_told in (([COPIES], False), ([(ONE, (0,))], True), (None, True)):
            self.assertEqual("Do not erase" in assess(served("failed", files=files)).problems[-1].sentence, is_told)

    def test_damaged_file_in_the_trash(self):
        """The cure is named, but not in the first advice, which is all that a notice has."""
        (problem,) = assess(served(chunks=1, lost=1)).problems
        self.assertRegex(problem.advice[-1].reason, "`dfs fsck` says how to erase it.* a minute later")
        self.assertNotRegex(problem.sentence, "dfs rm|erase")

    def test_recovery_with_a_disk_key(self):
        """The command has the flag without which it is refused, whether a disk or a member tells of the key."""
        given = served(leader="nasa-1.m1", alarms=alarms((ProblemKind.FORKED, "")))
        for kind in ("disks", "members"):
            sealed = {kind: tuple(evolve(each, is_encrypted=True) for each in getattr(given.layout, kind))}
            found = commands(evolve(given, layout=evolve(given.layout, **sealed)))
            self.assertTrue(found[0].endswith("/mnt/4 --disk-key-file KEY_FILE"), found)

    def test_lost_files_do_not_heal(self):
        """Nothing promises healing while files cannot be read, and a disk that was replaced is asked back."""
        given = served("dead", hosts="aaaaa", chunks=5, lost=2, left_ms=9000)
        disks = (*given.layout.disks[:4], evolve(given.layout.disks[4], path="/mnt/1"))
        replaced = assess(evolve(given, layout=evolve(given.layout, disks=disks)))
        self.assertIn("Keep the old disk, and bring it back.", replaced.problems[-1].sentence)
        for health in (replaced, assess(served("failed", files=[(ONE, (0,))], dead_in_ms=30_000))):
            said = repr((health.verdict, health.problems, health.advice))
            self.assertNotRegex(said, "repairs this by itself|starts to heal|Healed in|being filled")

    def test_replacement_is_too_small(self):
        """Waiting is advised only while all that is missing has a place.  Otherwise a disk is to be added."""
        for aside, counting, said, todo in (
            (0, False, "the new disk is being filled", "Wait: dfs repairs this by itself."),
            (2, False, "some of its data fits on no disk", "Add a disk."),
            (5, True, "some of its data fits on no disk", "Add a disk."),
        ):
            given = served("dead", hosts="aaaaa", chunks=5, aside=aside, counting=counting)
            disks = (*given.layout.disks[:4], evolve(given.layout.disks[4], path="/mnt/1"))
            health = assess(evolve(given, layout=evolve(given.layout, disks=disks)))
            (problem,) = health.problems
            self.assertIn(said, health.verdict.headline)
            self.assertEqual({each.text for each in (*problem.advice, *health.advice)}, {todo})
            self.assertEqual("Do not erase" in problem.sentence, counting)

    def test_words_for_a_dead_disk(self):
        """Only `dfs serve` names the user who must own a new disk.  The losses that are survived are further ones."""
        health = assess(served("dead", silent=[0], files=[SHARDS]))
        self.assertRegex(
            health.problems[0].sentence, "at /mnt/1. You need not restart dfs. .*`sudo dfs disk add /mnt/1`.*`chown`"
        )
        self.assertNotIn("sudo chown", health.problems[0].sentence)
        refused = (Alarm("unused-folder", "a:/mnt/1", "/mnt/1 cannot be written: run `sudo chown anna /mnt/1`"),)
        self.assertIn("`sudo chown anna /mnt/1`", assess(served("dead", alarms=refused)).problems[0].sentence)
        self.assertIn("survives the loss of one more disk. After one more lost disk,", health.verdict.detail)

    def test_words_in_a_container(self):
        """The advice for a dead disk names the step that works there."""
        for platform, step in ("container", "folder for /mnt/1.*compose restart"), ("pod", "claim and the pod nasa"):
            given = served("dead", silent=[0], files=[SHARDS])
            given = evolve(given, layout=evolve(given.layout, platforms=frozenset({("a", platform)})))
            self.assertRegex(sentence := assess(given).problems[0].sentence, step)
            self.assertNotIn("You need not restart dfs", sentence)

    def test_second_disk_is_refused(self):
        """The owner who has given a second disk is told how to mend it, and not to add one."""
        refused = (Alarm("unused-folder", "a:/mnt/2", "/mnt/2 cannot be written: run `sudo chown anna /mnt/2`"),)
        for told, is_advised in ((), True), (refused, False):
            health = assess(served(hosts="a", scheme=ONE, files=[(ONE, (0,))], alarms=told))
            self.assertEqual("Add a second disk." in [each.text for each in health.advice], is_advised)
            self.assertIn("a second disk", health.advice[0].text)  # the refused folder may be that of --metadata

    def test_no_waiting_for_a_failed_disk(self):
        """The owner who is told to replace a disk is not also told to wait."""
        health = assess(served("failed", chunks=5))
        self.assertIn("mount an empty disk", health.problems[0].sentence)
        self.assertEqual(health.advice, ())

    def test_one_disk_with_space(self):
        """Full disks beside a roomy one refuse uploads.  The setting for one copy is the last advice."""
        given = served(hosts="aaa")
        first, *others = given.layout.disks
        full = [evolve(disk, free=0, is_nearly_full=True) for disk in others]
        health = assess(evolve(given, layout=evolve(given.layout, disks=(first, *full))))
        (problem,) = health.problems
        self.assertEqual((health.can_upload, health.room.fits_in_all), (False, 0))
        self.assertIn("DFS_WRITE_QUORUM=1", problem.advice[-1].text)

    def test_vanished_disk_is_not_full(self):
        """A disk whose free space cannot be measured reports none.  Its alarm is the problem, not a lack of space."""
        given = served(hosts="aaa")
        first, *others = given.layout.disks
        given = evolve(given, layout=evolve(given.layout, disks=(evolve(first, free=0, is_nearly_full=True), *others)))
        self.assertEqual(identities(given), [("full", "")])
        self.assertEqual(identities(evolve(given, alarms=alarms(("disk", first.name)))), [("disk", first.name)])

    def test_cure_comes_first(self):
        """A disk that is mounted but not used is not sent to be replaced before its owner hears what it lacks."""
        lacking = (Alarm("unused-folder", "a:/mnt/1", "/mnt/1 has no usable key: copy it there"),)
        (problem,) = assess(served("dead", alarms=lacking)).problems
        self.assertEqual(problem.advice[0].text, "/mnt/1 has no usable key: copy it there.")
        self.assertIn("If the disk is missing, check its cable", problem.advice[0].reason)

    def test_empty_mount_point(self):
        """The advice begins with the same step before and after `dfs serve` has reported that nothing is mounted."""
        empty = (Alarm("unused-folder", "a:/mnt/1", "nothing is mounted at /mnt/1"),)
        before, after = (assess(served("dead", alarms=each)).problems[0].advice[0] for each in ((), empty))
        self.assertEqual(after.text, before.text)
        self.assertIn("Nothing is mounted at /mnt/1.", after.reason)

    def test_machine_without_leader(self):
        """A machine none of whose members answers is asked back as a whole."""
        for hosts, said in (
            ("aabb", "Bring back the machine nasa. Check"),
            ("aaab", "Bring back /mnt/1 on nasa and /mnt/2 on nasa. Check"),
        ):
            self.assertIn(said, assess(served(hosts=hosts, silent=[0, 1], **NO_LEADER)).problems[0].sentence)

    def test_read_only(self):
        """A disk that can still be read may hold the only copies, so the owner is to ask before replacing it."""
        given = served("read-only", files=[(ONE, (0,))])
        self.assertEqual(commands(given), ["dfs whatif --lose /mnt/1"])
        self.assertNotIn("empty disk", assess(given).problems[0].sentence)

    def test_end_of_a_read_only_disk(self):
        """Under `dfs serve` the owner is told how to take it out, and that uploads wait for that."""
        refused, disk = assess(served("read-only", hosts="aa", seats=(1,), scheme=TWO)).problems
        self.assertIn("`sudo umount -l /mnt/1`", disk.advice[1].text)
        self.assertIn("once /mnt/1 on nasa is unmounted", refused.advice[1].text)
        for other in (served("read-only", "read-only", hosts="aa", seats=(1,)), facts("read-only", hosts="ab")):
            self.assertEqual(len(assess(other).problems[0].advice), 1)

    def test_recovery(self):
        """It is not offered for a symptom.  Only a `dfs serve` that has looked for the cause offers it."""
        self.assertEqual(commands(served(silent=[0, 1], **NO_LEADER)), [])
        self.assertEqual(commands(served(silent=[0], **NO_LEADER)), [])
        (problem,) = unreachable(assess(served()), "no answer").problems
        self.assertEqual([each.commands for each in problem.advice], [(), (), ()])

    def test_flags_of_the_reader(self):
        """A command reaches the cluster that the reader asked."""
        advice = assess(served("dead")).problems[0].advice[-1]
        self.assertEqual(advice.lines(["--dir", "/my disk"]), ["dfs --dir '/my disk' retire nasa-1"])

    def test_better_scheme(self):
        """A scheme is only suggested if it is no less safe, and if the stored files have room in it."""
        machine = "survive the loss of 1 machine, at 2.00 times their size"
        for machines, present, stored, said in (
            ((3,), THREE, 0, ""),
            ((6,), THREE, 0, "With 4+2 the files would take 50% less space."),
            ((4,), Scheme(2, 1), 0, "With 2+2 the files would be safer."),
            ((4,), Scheme(2, 1), 10_000, ""),
            ((6,), Scheme(3, 3), 0, ""),
            ((3, 3), Scheme(4, 2), 0, f"With 2+2 the files would {machine}."),
        ):
            hosts = "".join(host * disks for host, disks in zip("ab", machines, strict=False))
            given = evolve(served(hosts=hosts, scheme=present, coding=Coding(machines, 0, False, "", ())), bytes=stored)
            self.assertEqual("".join(each.text for each in assess(given).advice if each.commands), said)

    def test_no_scheme_for_a_replaced_disk(self):
        """A silent disk and its replacement are not two disks, so 3+2 is advised only once five work."""
        for state, schemes in (("suspect", []), ("alive", ["3+2"])):
            given = served(state, hosts="aaaaa", scheme=CODED, coding=Coding((5,), 0, False, "", ()))
            advised = [words for each in assess(given).advice for words in each.commands if "redundancy" in words]
            self.assertEqual([words[-1] for words in advised], schemes)


class BackupTests(SynchronousTestCase):
    def test_overdue(self):
        """A backup that has been due for an hour is a problem, but only where `dfs serve` should have made it.  Its age
        alone is none, and full disks explain it."""
        late = Backups(1, 7_200_000, 100, False, True, True, 3_600_000)
        self.assertEqual(identities(served(backups=late)), [("metadata-backup", "")])
        self.assertIn("dfs meta backup", commands(served(backups=late)))
        self.assertEqual(identities(served(backups=evolve(late, age_ms=None))), [("metadata-backup", "")])
        self.assertEqual(identities(served(backups=evolve(late, due_ms=3_599_999))), [])
        self.assertEqual(identities(facts(backups=late)), [])
        self.assertEqual(identities(served(*["full"] * 4, backups=late)), [("full", "")])

    def test_put_off(self):
        """A change of users that waits for the backup's rest is told as that, and not as a failure."""
        resting = served(backups=Backups(1, 7_200_000, 100, False, False, True, 3_600_000))
        (problem,) = assess(resting).problems
        self.assertIn("change of users", problem.summary)
        self.assertIn("dfs meta backup", commands(resting))

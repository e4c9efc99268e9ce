"""The checker of bench.chaos: what counts as a violation."""

import subprocess
from pathlib import Path
from random import Random

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from bench.chaos.checker import find_violations, never_seen, tracebacks, unavailable
from bench.chaos.journal import READ_BACK, Act, Entry, all_versions, read_journals
from bench.chaos.rot import PAGE, flip_bits
from bench.chaos.run import processes_in
from dfs.simulation.history.files import Outcome

DONE, REFUSED, UNKNOWN = Outcome.DONE, Outcome.REFUSED, Outcome.UNKNOWN


def told(act: Act, subject: str = "", outcome: Outcome = DONE, answer: str = "", client: str = "client") -> Entry:
    return Entry(client, act, "name", subject, outcome, answer, 0.0, 0.0)


def in_turn(*entries: Entry) -> list[Entry]:
    """Each ends before the next begins."""
    return [evolve(each, began=2.0 * index, ended=2.0 * index + 1) for index, each in enumerate(entries)]


class JudgeCase(SynchronousTestCase):
    def right(self, *entries: Entry) -> None:
        self.assertEqual(find_violations(in_turn(*entries)), [])

    def wrong(self, *entries: Entry) -> None:
        self.assertEqual(len(find_violations(in_turn(*entries))), 1)


class FileTests(JudgeCase):
    def test_all_is_well(self) -> None:
        """An acknowledged file is read as it was, and one with an unknown outcome may be there or not."""
        self.right(told(Act.UPLOAD, "a"), told(Act.READ, answer="a"))
        self.right(told(Act.UPLOAD, "a", UNKNOWN), told(Act.READ, outcome=REFUSED), told(Act.READ, answer="a"))

    def test_lost(self) -> None:
        """S05 S27: a file that is gone, has other bytes, is back after its deletion or cannot be read at the end."""
        upload = told(Act.UPLOAD, "a")
        self.wrong(upload, told(Act.READ, outcome=REFUSED))
        self.wrong(upload, told(Act.READ, answer="b"))
        self.wrong(upload, told(Act.DELETE), told(Act.READ, answer="a"))
        self.wrong(upload, told(Act.READ, outcome=UNKNOWN, client=READ_BACK))

    def test_overlap(self) -> None:
        """Of two operations that overlap, either may have come first."""
        done, refused = in_turn(told(Act.UPLOAD, "a"), told(Act.UPLOAD, "b", REFUSED))
        self.assertEqual(find_violations([done, evolve(refused, began=-1.0, ended=0.0)]), [])
        self.assertEqual(len(find_violations([done, evolve(refused, began=-2.0, ended=-1.0)])), 1)


class BucketTests(JudgeCase):
    def test_versions(self) -> None:
        """Each acknowledged version stays, in its place and with its bytes, until it is erased."""
        puts = told(Act.PUT, "a"), told(Act.PUT_PARTS, "b")
        self.right(*puts, told(Act.MARK), told(Act.GET, outcome=REFUSED), told(Act.GET_VERSION, "a", answer="a"))
        self.right(*puts, told(Act.MARK), told(Act.GET_ALL, answer=all_versions("ab", 1)))
        self.right(*puts, told(Act.ERASE, "b"), told(Act.GET, answer="a"))
        self.wrong(*puts, told(Act.GET, answer="a"))
        self.wrong(*puts, told(Act.GET_VERSION, "a", REFUSED))
        self.wrong(*puts, told(Act.GET_VERSION, "a", answer="b"))
        self.wrong(*puts, told(Act.ERASE, "a"), told(Act.GET_VERSION, "a", answer="a"))
        for versions, markers in (("b", 0), ("ba", 0), ("abb", 0), ("ab", 1)):
            self.wrong(*puts, told(Act.GET_ALL, answer=all_versions(versions, markers)))

    def test_not_acknowledged(self) -> None:
        """What nobody sent or what was refused never appears.  An unknown put may, but does not vanish again."""
        found, absent = told(Act.GET, answer="a"), told(Act.GET, outcome=REFUSED)
        self.right(told(Act.PUT, "a", UNKNOWN), absent, found)
        self.wrong(told(Act.PUT, "a", UNKNOWN), found, absent)
        self.wrong(found)
        self.wrong(told(Act.PUT_DAMAGED, "a"))
        self.wrong(told(Act.PUT_DAMAGED, "a", REFUSED), found)
        self.wrong(told(Act.PUT_DAMAGED, "a", UNKNOWN), found)

    def test_locks(self) -> None:
        """A locked version is not erased, not even by a request whose answer was lost.  Any other can be."""
        locked = told(Act.PUT_LOCKED, "a")
        self.right(locked, told(Act.ERASE, "a", REFUSED), told(Act.GET_VERSION, "a", answer="a"))
        self.wrong(locked, told(Act.ERASE, "a"))
        self.wrong(locked, told(Act.ERASE, "a", UNKNOWN), told(Act.GET_VERSION, "a", REFUSED))
        self.wrong(told(Act.PUT, "a"), told(Act.ERASE, "a", REFUSED))

    def test_snapshots(self) -> None:
        """A snapshot shows what the key had when it was taken, also after that version was erased."""
        story = told(Act.PUT, "a"), told(Act.SNAPSHOT, "s"), told(Act.PUT, "b"), told(Act.ERASE, "a")
        self.right(*story, told(Act.GET_PAST, "s", answer="a"))
        self.wrong(*story, told(Act.GET_PAST, "s", answer="b"))
        self.wrong(*story, told(Act.GET_PAST, "s", REFUSED))

    def test_snapshot_is_decided_once(self) -> None:
        """A put that may have come before or after a snapshot does not appear in it later."""
        story = told(Act.PUT, "a", UNKNOWN), told(Act.SNAPSHOT, "s")
        self.wrong(*story, told(Act.GET_PAST, "s", REFUSED), told(Act.GET_PAST, "s", answer="a"))

    def test_mirror(self) -> None:
        """The target has the newest version, and nothing of a deleted key."""
        puts = told(Act.PUT, "a"), told(Act.PUT, "b")
        self.right(*puts, told(Act.GET_COPY, answer="b"))
        self.wrong(*puts, told(Act.GET_COPY, answer="a"))
        self.wrong(*puts, told(Act.GET_COPY, outcome=REFUSED))
        self.wrong(*puts, told(Act.MARK), told(Act.GET_COPY, answer="b"))


class EvidenceTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.folder = Path(self.mktemp())
        self.folder.mkdir()

    def test_never_seen(self) -> None:
        """A run in which no lock ever refused an erasure has not tried locks."""
        entries = [told(act) for act in Act] + [told(Act.PUT_DAMAGED, outcome=REFUSED)]
        self.assertEqual(never_seen(entries), ["erase a version: refused"])
        self.assertEqual(never_seen([*entries, told(Act.ERASE, outcome=REFUSED)]), [])

    def test_unavailable(self) -> None:
        """A run in which many operations fail does not pass, however much is read back at its end."""
        entries = [told(Act.PUT)] * 9 + [told(Act.GET, outcome=UNKNOWN)] + [told(Act.GET, client=READ_BACK)] * 100
        self.assertEqual(unavailable(entries), [])
        self.assertEqual(unavailable([*entries, told(Act.PUT, outcome=UNKNOWN)]), ["2 of 11 operations failed"])

    def test_processes_left(self) -> None:
        """A process that still works in the run's folder is found, and one that has ended is not."""
        folder = self.folder.resolve()
        with subprocess.Popen(["cat"], cwd=folder, stdin=subprocess.PIPE):
            self.assertEqual(len(processes_in(folder)), 1)
        self.assertEqual(processes_in(folder), [])

    def test_tracebacks(self) -> None:
        """A traceback in a log is a violation, and a warning is none."""
        self.assertEqual(tracebacks("log", "m1-1: alarm: a disk has failed\n"), [])
        (found,) = tracebacks("log", "m1-1: a read failed\nTraceback (most recent call last):\nKeyError: 1\n")
        self.assertIn("a read failed", found)

    def test_crashes(self) -> None:
        """A server that ends by a signal is a violation, unless that is the SIGKILL of a fault."""
        self.assertEqual(tracebacks("log", "dfs: gateway is started again: it was killed by 'Killed'"), [])
        self.assertEqual(len(tracebacks("log", "dfs: gateway is started again: it was killed by 'Aborted'")), 1)

    def test_journal(self) -> None:
        """An entry is read as it was written, and a line that is still being written is left out."""
        entry = told(Act.PUT, "a", answer="17")
        (self.folder / "client.jsonl").write_text(entry.line() + entry.line()[:20])
        self.assertEqual(read_journals(self.folder), [entry])

    def test_rot(self) -> None:
        """One bit flips in one page or in each, and never among zeros (S11)."""
        path, content = self.folder / "file", b"\xff" * PAGE + bytes(PAGE) + b"\xff" * 10 + bytes(90)
        for most, bits in ((1, 1), (None, 2)):
            path.write_bytes(content)
            self.assertEqual(flip_bits(path, Random(1), most), bits)
            self.assertEqual(int.from_bytes(content).bit_count() - int.from_bytes(path.read_bytes()).bit_count(), bits)

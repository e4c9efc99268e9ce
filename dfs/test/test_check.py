"""tools/check.py and .ci/run: what they choose, run again, print and count.  Most tests run them on a tiny tree."""

import ast
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from fnmatch import fnmatchcase
from pathlib import Path
from textwrap import dedent, indent

from twisted.python.reflect import namedAny
from twisted.trial.unittest import SynchronousTestCase

from dfs.test.functional.served import is_running
from dfs.test.marks import as_root, slow
from dfs.test.pieces import ROOT

HEAD = """\
import os, signal, subprocess, threading
from pathlib import Path
from twisted.trial.unittest import SkipTest, SynchronousTestCase

def note(word):
    'How often it was noted, this time included.'
    with open(os.environ["NOTES"], "a") as file:
        print(word, file=file)
    return Path(os.environ["NOTES"]).read_text().split().count(str(word))

class Tests(SynchronousTestCase):
"""
FUNCTIONAL = "dfs/test/functional/test_new.py"
PATCH = """\
# guard: the answer
# red: dfs.room.test.test_answer.Tests.test_it
--- a/dfs/answer.py
+++ b/dfs/answer.py
@@ -1 +1 @@
-ANSWER = 42
+ANSWER = 41
"""


def run(tree: Path, *command: str, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command, cwd=tree, env=os.environ | environment, stdin=subprocess.DEVNULL, capture_output=True, text=True,
        check=False, timeout=300,
    )  # fmt: skip


def skip_reasons(source: str) -> list[str]:
    """Those that are given as literals."""
    nodes = ast.walk(ast.parse(source)) if "skiptest(" in source.lower() else ()
    calls = (node for node in nodes if isinstance(node, ast.Call) and ast.unparse(node.func).endswith("kipTest"))
    return [str(reason.value) for call in calls for reason in call.args if isinstance(reason, ast.Constant)]


class TreeCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.tree = Path(tempfile.mkdtemp(prefix="dfs-tree-"))
        self.addCleanup(shutil.rmtree, self.tree)

    def write(self, name: str, text: str) -> None:
        path = self.tree / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def ends(self, done: subprocess.CompletedProcess[str], code: int, last_line: str) -> str:
        self.assertEqual((done.returncode, done.stdout.splitlines()[-1:]), (code, [last_line]), done)
        return done.stdout


class RunnerTests(TreeCase):
    def setUp(self) -> None:
        super().setUp()
        shutil.copytree(ROOT / "tools", self.tree / "tools")
        self.write("tools/allowed_skips.txt", "* | no root\nplanted * | its test is skipped: *\n")

    def module(self, name: str, more: str = "", **bodies: str) -> None:
        """Write a module of tests, each given by its name and its body."""
        tests = (f"    def test_{test}(self):\n{indent(dedent(body), ' ' * 8)}\n" for test, body in bodies.items())
        self.write(name, HEAD + "".join(tests) + more)
        for folder in Path(name).parents[:-1]:
            (self.tree / folder / "__init__.py").touch()

    def python(self, *words: str) -> subprocess.CompletedProcess[str]:
        return run(self.tree, sys.executable, *words, NOTES=str(self.tree / "notes"))

    def check(self, *words: str) -> subprocess.CompletedProcess[str]:
        return self.python("tools/check.py", *words)

    def check_after(self, change: str, *words: str) -> subprocess.CompletedProcess[str]:
        """The same, after a statement has changed the runner."""
        start = "import sys; sys.path[0] = 'tools'; import check, groups, trials"
        return self.python("-c", f"{start}; {change}; sys.exit(check.main())", *words)

    def plant(self) -> None:
        run(self.tree, "git", "init", "-q")
        self.write(".gitignore", ".build\n__pycache__\n")
        self.write("dfs/answer.py", "ANSWER = 42\n")
        self.write("planted/room/wrong.patch", PATCH)

    def notes(self) -> list[str]:
        return (self.tree / "notes").read_text().split()

    @slow
    def test_unsteady(self) -> None:
        """A test on real processes that passes only when it runs again, alone, fails the run.  Both logs are kept."""
        self.module(FUNCTIONAL, a="print('try', count := note('a')); assert count > 1, 'too early'", b="note('b')")
        self.module("bench/lab/test_new.py", c="note('c')")
        out = self.ends(self.check("functional", "lab"), 1, "2 passed, 1 failed, 0 skipped")
        self.assertEqual((sorted(self.notes()), self.notes()[-1]), (["a", "a", "b", "c"], "a"))
        self.assertIn("too early", out)
        self.assertIn("unsteady dfs.test.functional.test_new.Tests.test_a", out.splitlines())
        for number, logs in enumerate(re.findall(r"\.build/\S+", out.partition("UNSTEADY")[2])[:2], 1):
            self.assertIn(f"try {number}", (self.tree / logs / "output.txt").read_text())
        self.assertEqual(number, 2)

    @slow
    def test_costs(self) -> None:
        """The CPU time of each group and of the dearest tests is printed, with that of a daemon which a test ran."""
        busy = "import time\nwhile time.process_time() < 1.1: pass"
        daemon = f"{shlex.join([sys.executable, '-c', busy])} >/dev/null & echo $!"
        pid = f"int(subprocess.check_output({daemon!r}, shell=True))"
        pidfd = f"ctypes.CDLL(None).syscall(434, {pid}, 0)"  # some builds of Python lack os.pidfd_open
        self.module(FUNCTIONAL, dear=f"import ctypes, select; select.select([{pidfd}], [], [])", cheap="pass")
        out = self.ends(self.check("functional"), 0, "2 passed, 0 failed, 0 skipped")
        self.assertRegex(out, r"^functional \([1-9] s of CPU time.*\n +[1-9]\.\d s of CPU time .*test_dear\n\d+ s\n")

    @slow
    def test_failed(self) -> None:
        """A test that fails again, or is skipped then, counts as one failure.  A unit test has no second run."""
        self.module(
            FUNCTIONAL, a="note('a'); assert False", b="assert note('b') > 1; raise SkipTest('no root')", c="pass"
        )
        self.module("dfs/room/test/test_new.py", unit="assert note('unit') > 1")
        self.ends(self.check("functional", "units"), 1, "1 passed, 3 failed, 0 skipped")
        self.assertEqual(sorted(self.notes()), ["a", "a", "b", "b", "unit"])

    @slow
    def test_many_failures(self) -> None:
        """When five tests have failed twice, the others count as failed without a second run."""
        self.module(FUNCTIONAL, **{f"n{number}": "note('x'); assert False" for number in range(7)})
        self.ends(self.check("functional"), 1, "0 passed, 7 failed, 0 skipped")
        self.assertEqual(len(self.notes()), 7 + 5)

    def test_skips(self) -> None:
        """A skip is printed with its reason, and fails unless it is listed."""
        self.module(FUNCTIONAL, a="raise SkipTest('no root')", b="raise SkipTest('no wish')")
        out = self.ends(self.check("functional"), 1, "0 passed, 1 failed, 1 skipped")
        self.assertIn("skipped dfs.test.functional.test_new.Tests.test_a: no root", out.splitlines())

    @slow
    def test_found(self) -> None:
        """Inherited tests are found.  A module that cannot be imported or has no test fails, and so does a death."""
        self.module(FUNCTIONAL, "class More(Tests): pass", a="pass")
        self.module("dfs/test/functional/test_broken.py", "import nothing_of_this_name", a="pass")
        self.module("dfs/test/functional/test_dying.py", a="os._exit(0)")
        self.write("dfs/test/functional/test_empty.py", "")
        self.assertIn("nothing_of_this_name", self.ends(self.check("functional"), 1, "2 passed, 3 failed, 0 skipped"))

    def test_never_run(self) -> None:
        """A test fails if nothing would run its body.  Trial's TestCase does run a coroutine."""
        more = """\
                async def test_coroutine(self): pass
                def test_generator(self): yield
            from twisted.trial import unittest
            class Awaited(unittest.TestCase):
                async def test_it(self): note('awaited')
        """
        self.module("dfs/room/test/test_new.py", dedent(more))
        out = self.ends(self.check("units"), 1, "1 passed, 2 failed, 0 skipped")
        self.assertIn("test_coroutine is a coroutine", out)
        self.assertEqual(self.notes(), ["awaited"])

    @slow
    def test_marks(self) -> None:
        """A marked unit test runs in the group `slow`, and any other in `units`.  A mark holds in its module only."""
        self.write("dfs/test/marks.py", (ROOT / "dfs/test/marks.py").read_text())
        more = """\
            from dfs.test.marks import slow
            class Some(SynchronousTestCase):
                def test_quick(self): note('quick')
                @slow
                def test_marked(self): note(type(self).__name__)
            @slow
            class All(SynchronousTestCase):
                def test_it(self): note('All')
        """
        self.module("dfs/room/test/test_new.py", dedent(more), a="pass")
        heir = "from dfs.room.test import test_new\nclass Heir(test_new.Some): pass"
        self.module("dfs/test/test_heir.py", heir, a="pass")

        self.ends(self.check("units"), 0, "5 passed, 0 failed, 0 skipped")
        self.assertEqual(sorted(self.notes()), ["Heir", "quick", "quick"])
        self.ends(self.check("slow"), 0, "2 passed, 0 failed, 0 skipped")
        self.assertEqual(sorted(self.notes()[3:]), ["All", "Some"])
        self.ends(self.check("test_new"), 0, "4 passed, 0 failed, 0 skipped")

    @slow
    def test_simulated_mark(self) -> None:
        """The tests of a marked base class run in the group `simulated`, in any module, and only there."""
        self.write("dfs/test/marks.py", (ROOT / "dfs/test/marks.py").read_text())
        base = """\
            from dfs.test.marks import simulated, slow
            @simulated
            class Case(SynchronousTestCase): pass
            class Both(Case):
                @slow
                def test_it(self): note('both')
        """
        self.module("dfs/room/test/test_new.py", dedent(base), a="note('unit')")
        heir = "from dfs.room.test.test_new import Case\nclass Heir(Case):\n    def test_it(self): note('heir')"
        self.module("dfs/test/test_heir.py", heir, a="note('unit')")

        self.ends(self.check("units", "slow"), 0, "2 passed, 0 failed, 0 skipped")
        self.ends(self.check("simulated"), 0, "2 passed, 0 failed, 0 skipped")
        self.assertEqual(self.notes(), ["unit", "unit", "both", "heir"])

    def test_repeated_warning(self) -> None:
        """Each test sees a warning, even if its module has given the same one before."""
        more = "import warnings\ndef warn(): warnings.warn('again')\nwarn()"
        body = "warn(); assert len(self.flushWarnings()) == 1"
        self.module("dfs/room/test/test_new.py", more, a=body, b=body)
        self.ends(self.check("units"), 0, "2 passed, 0 failed, 0 skipped")

    def interrupt(self) -> None:
        """Run three modules in turn, of which the second fails, and stop the run during the third as `timeout` does."""
        self.write(
            "tools/jobs.py", (ROOT / "tools/jobs.py").read_text().replace('"computing": CORES', '"computing": 1')
        )
        self.module("dfs/room/test/test_a.py", it="note('a')")
        self.module("dfs/room/test/test_b.py", it="assert note('b') > 1, 'only at first'")
        stop = """
            if note('c') == 1:
                Path(os.environ['NOTES']).with_suffix('.pid').write_text(str(os.getpid()))
                os.killpg(os.getpgid(os.getppid()), signal.SIGTERM)
                threading.Event().wait(100)
        """
        self.module("dfs/room/test/test_c.py", it=stop)
        run(self.tree, "git", "init", "-q")
        self.write(".gitignore", ".build\n__pycache__\nnotes*\n")

        done = self.check_after("import os; os.setsid()", "units")
        self.assertEqual((done.returncode, self.notes()), (-signal.SIGTERM, ["a", "b", "c"]))
        self.assertFalse(is_running(int((self.tree / "notes.pid").read_text())))

    @slow
    def test_resume(self) -> None:
        """An interrupted run goes on where it stopped, and counts what came before.  The run after it begins anew."""
        self.interrupt()
        (journal,) = (self.tree / ".build/journal").iterdir()
        journal.write_text(journal.read_text() + '[2, [{"test": "cut sho')
        self.assertIn("only at first", self.ends(self.check("units"), 1, "2 passed, 1 failed, 0 skipped"))
        self.assertEqual(self.notes()[3:], ["c"])
        self.ends(self.check("units"), 0, "3 passed, 0 failed, 0 skipped")

    @slow
    def test_resume_after_other_run(self) -> None:
        """A run of other tests neither uses nor ends the interrupted one."""
        self.interrupt()
        self.ends(self.check("test_b"), 0, "1 passed, 0 failed, 0 skipped")
        self.ends(self.check("units"), 1, "2 passed, 1 failed, 0 skipped")

    @slow
    def test_no_resume_after_change(self) -> None:
        """After a change to any file, all tests run again."""
        self.interrupt()
        self.write("doc/new.md", "text")
        self.ends(self.check("units"), 0, "3 passed, 0 failed, 0 skipped")
        self.assertEqual(list((self.tree / ".build/journal").iterdir()), [])

    @slow
    def test_no_resume_after_undone_change(self) -> None:
        """A file that was changed and put back counts too, because tests may have passed only with that change."""
        self.interrupt()
        self.write("dfs/room/test/test_a.py", (self.tree / "dfs/room/test/test_a.py").read_text())
        self.ends(self.check("units"), 0, "3 passed, 0 failed, 0 skipped")

    @slow
    def test_interrupt_during_fork(self) -> None:
        """Ctrl-C ends the run also while a job is forked, where Python ignores exceptions."""
        self.module("dfs/room/test/test_new.py", a="pass")
        handler = "import os, signal; signal.signal(signal.SIGINT, signal.default_int_handler)"
        press = "os.register_at_fork(after_in_parent=lambda: signal.raise_signal(signal.SIGINT))"
        self.assertEqual(self.check_after(f"{handler}; {press}", "units").returncode, -signal.SIGINT)

    def test_unmarked_slow_test(self) -> None:
        """A slow unit test without a mark is named, and passes."""
        self.module("dfs/room/test/test_new.py", a="pass")
        out = self.ends(self.check_after("check.SLOW_SECONDS = -1", "units"), 0, "1 passed, 0 failed, 0 skipped")
        self.assertRegex(out, "test_a took .* mark it")

    @slow
    def test_printed_names(self) -> None:
        """A name of several words can be given to ONLY as it is printed, and chooses nothing else."""
        self.plant()
        self.write("planted/room/wrong-too.patch", PATCH)
        names = ["planted bugs apply", "planted wrong", "dfs sim --seed 5", "dfs sim --seed 1 --focus health"]
        for target in ("test", "test-rest"):
            recipe = run(ROOT, "make", "-n", target, f"ONLY={' '.join(names)}", MAKEFLAGS="").stdout
            (words,) = (line.split()[2:] for line in recipe.splitlines() if "tools/check.py" in line)
            listed = self.check("--list", *words).stdout.splitlines()
            self.assertEqual([line.split(maxsplit=1)[1] for line in listed], names)

    @slow
    def test_time_limits(self) -> None:
        """A functional test has 400 seconds, in its second run too, one of the laboratory 900, and the lint 300."""
        limit = "note(round(signal.getitimer(signal.ITIMER_REAL)[0] / 100))"
        self.module(FUNCTIONAL, a=f"assert {limit} > 1")
        self.module("bench/lab/test_new.py", b=limit)
        self.ends(self.check("functional", "lab"), 1, "1 passed, 1 failed, 0 skipped")
        self.assertEqual(sorted(self.notes()), ["4", "4", "9"])

        # The jobs run in threads, so what they print may be interleaved.  Each fails unless its limit is right.
        done = self.check_after("groups.execute = lambda words, log, timeout: int(timeout != 300)", "ruff")
        self.ends(done, 0, "2 passed, 0 failed, 0 skipped")

    @slow
    def test_words(self) -> None:
        """Words choose tests by a part of their names, or one test of a module.  A word that finds none is refused."""
        self.module(FUNCTIONAL, apple="note('apple')", pear="note('pear')")
        self.module("dfs/room/test/test_new.py", a="note('a')", b="note('b')")
        self.ends(self.check("apple", "dfs.room.test.test_new.Tests.test_b"), 0, "2 passed, 0 failed, 0 skipped")
        self.assertEqual(sorted(self.notes()), ["apple", "b"])
        self.assertEqual(self.check("apple", "plum").returncode, 2)

    def test_out_of_time(self) -> None:
        """A test that runs out of time shows where, and cleans up.  A daemon that it leaves is killed."""
        hang = """
            self.addCleanup(note, 'cleaned')
            note(int(subprocess.check_output('setsid sleep 100 > /dev/null & echo $!', shell=True)))
            signal.setitimer(signal.ITIMER_REAL, 0.1)
            threading.Event().wait(100)
        """
        self.module(FUNCTIONAL, a=hang)
        self.assertIn("ran out of time", self.ends(self.check("functional"), 1, "0 passed, 1 failed, 0 skipped"))
        self.assertEqual(self.notes()[1::2], ["cleaned", "cleaned"])
        self.assertFalse(is_running(int(self.notes()[0])))

    def test_out_of_time_caught(self) -> None:
        """A test that runs out of time fails even if it expects an exception there."""
        hang = """
            with self.assertRaises(Exception):
                signal.setitimer(signal.ITIMER_REAL, 0.1)
                threading.Event().wait(100)
        """
        self.module(FUNCTIONAL, a=hang)
        self.assertIn("ran out of time", self.ends(self.check("functional"), 1, "0 passed, 1 failed, 0 skipped"))

    def test_child_of_a_thread(self) -> None:
        """What a thread of a test's daemon has started is killed too."""
        daemon = """\
            import subprocess, threading
            def work():
                print(subprocess.Popen(["sleep", "100"], start_new_session=True).pid, flush=True)
                threading.Event().wait(100)
            threading.Thread(target=work).start()
        """
        start = f"subprocess.Popen([{sys.executable!r}, '-c', {dedent(daemon)!r}], stdout=subprocess.PIPE)"
        self.module(FUNCTIONAL, a=f"note(int({start}.stdout.readline()))")
        self.ends(self.check("functional"), 0, "1 passed, 0 failed, 0 skipped")
        self.assertFalse(is_running(int(self.notes()[0])))

    def test_process_group(self) -> None:
        """Where the kernel lists no children, what stayed in the test's process group is still killed."""
        self.module(FUNCTIONAL, a="note(subprocess.Popen(['sleep', '100']).pid)")
        done = self.check_after("trials.children_of = lambda pid: []", "functional")
        self.ends(done, 0, "1 passed, 0 failed, 0 skipped")
        self.assertFalse(is_running(int(self.notes()[0])))

    @slow
    def test_long_disks(self) -> None:
        """The long run tries all combinations of full disks, counts them, and tells why some were skipped."""
        more = "Tests.__name__ = Tests.__qualname__ = 'AllCombinations'; AllCombinations = Tests"
        self.module("bench/lab/full_disks.py", more, a="pass", b="assert False", c="raise SkipTest('no root')")
        self.assertIn("1 skipped (no root)", self.ends(self.python("tools/long.py", "disks"), 1, "1 passed, 1 failed"))

    @slow
    def test_proof_dies(self) -> None:
        """`make planted` fails if a job dies, though the other jobs have seen their bugs."""
        self.plant()
        self.write("planted/room/zero.patch", PATCH.replace("41", "0"))
        self.write("tools/planted.py", (ROOT / "tools/planted.py").read_text().replace("A_JOB = 36", "A_JOB = 1"))
        body = "ANSWER or os.kill(os.getppid(), signal.SIGKILL); assert ANSWER == 42"
        self.module("dfs/room/test/test_answer.py", "from dfs.answer import ANSWER", it=body)
        out = self.ends(self.check("planted"), 1, "1 passed, 1 failed, 0 skipped")
        self.assertIn("a job of planted", out)

    @slow
    def test_planted(self) -> None:
        """A bug is seen if its test passes without it and fails with it, and skipped only if that skips anyway."""
        self.plant()
        for body, code, last_line in [
            ("assert ANSWER == 42", 0, "1 passed, 0 failed, 0 skipped"),
            ("pass", 1, "0 passed, 1 failed, 0 skipped"),
            ("assert False", 1, "0 passed, 2 failed, 0 skipped"),
            ("raise SkipTest('no root')", 0, "0 passed, 0 failed, 2 skipped"),
            ("if ANSWER != 42: raise SkipTest('no root')", 1, "0 passed, 1 failed, 0 skipped"),
        ]:
            self.module("dfs/room/test/test_answer.py", "from dfs.answer import ANSWER", it=body)
            self.ends(self.check("planted"), code, last_line)
        self.assertFalse((self.tree / "planted/proven.txt").exists())

    @slow
    def test_patch_does_not_apply(self) -> None:
        """The lint names a planted bug whose patch no longer fits."""
        self.plant()
        self.write("planted/room/stale.patch", PATCH.replace("42", "43"))
        out = self.ends(self.check("planted bugs apply"), 1, "0 passed, 1 failed, 0 skipped")
        self.assertIn("failed stale", out.splitlines())

    def plant_with_helper(self) -> None:
        self.plant()
        self.write("dfs/room/test/expected.py", "EXPECTED = 42\n")
        imports = "from dfs.answer import ANSWER\nfrom dfs.room.test.expected import EXPECTED"
        self.module("dfs/room/test/test_answer.py", imports, it="assert ANSWER == EXPECTED or 'BLIND' in os.environ")

    def rest_of_planted(self) -> str:
        """What `make test-rest` prints where `planted` is the only group."""
        only = "check.all_groups = lambda *given: {'planted': groups.all_groups(*given)['planted']}"
        return self.check_after(only, "--rest").stdout

    @slow
    def test_unchanged_bug(self) -> None:
        """`make test-rest` proves a bug again only if its patch, the patched file or its test has changed.  Otherwise
        it says so, and does not count the bug.
        """
        self.plant_with_helper()
        self.assertIn("\n1 passed", self.rest_of_planted())
        for name in ("planted/room/wrong.patch", "dfs/room/test/test_answer.py", "dfs/room/test/expected.py"):
            self.write(name, "# changed\n" + (self.tree / name).read_text())
            self.assertIn("\n1 passed", self.rest_of_planted(), name)
        self.write("dfs/room/test/cases.txt", "new")
        self.assertIn("\n1 passed", self.rest_of_planted())

        self.write("dfs/other.py", "")
        self.assertRegex(self.rest_of_planted(), r"^unchanged planted bugs: 1, .*\n.*\n0 passed, 0 failed, 0 skipped")
        self.write("dfs/answer.py", "ANSWER = 40 + 2\n")
        self.assertIn("does not apply", self.rest_of_planted())

    @slow
    def test_failed_proof_is_not_recorded(self) -> None:
        """`make planted` proves an unchanged bug too.  If that fails, `make test-rest` no longer trusts the record."""
        self.plant_with_helper()
        recipe = run(ROOT, "make", "-n", "planted", MAKEFLAGS="").stdout
        (words,) = (line.split()[1:] for line in recipe.splitlines() if "tools/check.py" in line)
        self.ends(self.python(*words), 0, "1 passed, 0 failed, 0 skipped")
        self.assertIn("unchanged planted bugs: 1", self.rest_of_planted())

        self.ends(run(self.tree, sys.executable, *words, BLIND=""), 1, "0 passed, 1 failed, 0 skipped")
        self.assertIn("\n1 passed", self.rest_of_planted())

    @slow
    def test_planted_behind_lazy_import(self) -> None:
        """A bug is also seen through a lazy import that was resolved before the patch."""
        self.plant()
        self.write("dfs/middle.py", "lazy from dfs.answer import ANSWER\ndef answer(): return ANSWER\n")
        self.module(
            "dfs/room/test/test_answer.py", "from dfs.middle import answer\nanswer()", it="assert answer() == 42"
        )
        self.ends(self.check("planted"), 0, "1 passed, 0 failed, 0 skipped")

    @slow
    def test_planted_behind_lazy_import_of_a_loaded_module(self) -> None:
        """Python binds the names of such an import at once."""
        self.plant()
        self.write("dfs/first.py", "import dfs.answer\n")
        self.write("dfs/middle.py", "lazy from dfs.answer import ANSWER\ndef answer(): return ANSWER\n")
        self.write("dfs/room/test/__init__.py", "import dfs.first, dfs.middle\n")
        self.module("dfs/room/test/test_answer.py", "from dfs.middle import answer", it="assert answer() == 42")
        self.ends(self.check("planted"), 0, "1 passed, 0 failed, 0 skipped")


class CoverageTests(SynchronousTestCase):
    def listed(self, *words: str) -> list[str]:
        done = run(ROOT, sys.executable, "tools/check.py", "--list", *words)
        self.assertEqual(done.returncode, 0, done.stderr)
        return [line.split(maxsplit=1)[1] for line in done.stdout.splitlines()]

    @slow
    def test_every_test_runs_once(self) -> None:
        """Each module of tests and each planted bug of this tree runs in `make test` or in `make test-rest`."""
        quick, rest = self.listed(), self.listed("--rest")
        self.assertEqual(len({*quick, *rest}), len(quick) + len(rest))
        paths = [
            path.relative_to(ROOT)
            for pattern in ("dfs/**/test_*.py", "dfs/**/browser_*.py", "bench/**/test_*.py", "tools/**/test_*.py")
            for path in ROOT.glob(pattern)
        ]
        wanted = {".".join(path.with_suffix("").parts) for path in paths}
        wanted |= {f"planted {path.stem}" for path in ROOT.glob("planted/**/*.patch")}
        self.assertEqual(wanted - {found for name in quick + rest for found in (name, name.rsplit(".", 2)[0])}, set())
        for story in ("test_readme", "test_short_story"):
            self.assertTrue(any(name.endswith(story) for name in quick), story)

    @slow
    def test_planted_bugs_name_tests(self) -> None:
        """The test that a planted bug must turn red exists.  Else only the slow `make planted` notices a rename."""
        missing = []
        for patch in ROOT.glob("planted/**/*.patch"):
            (red,) = re.findall(r"^# red: (\S+)", patch.read_text(), re.MULTILINE)
            try:
                namedAny(red)
            except AttributeError:
                missing.append(red)
        self.assertEqual(missing, [])

    def test_skips_are_listed(self) -> None:
        """Each reason that a module of tests spells out is allowed for it, also if this machine never gives it."""
        lines = (ROOT / "tools" / "allowed_skips.txt").read_text().splitlines()
        rows = [line.split(" | ") for line in lines if not line.startswith("#")]
        unlisted = []
        for path in (*ROOT.glob("dfs/**/test_*.py"), *ROOT.glob("bench/**/test_*.py")):
            module = ".".join(path.relative_to(ROOT).with_suffix("").parts)
            allowed = [reason for tests, reason in rows if tests.startswith(module) or fnmatchcase(module, tests)]
            reasons = skip_reasons(path.read_text())
            unlisted += [(module, each) for each in reasons if not any(fnmatchcase(each, known) for known in allowed)]
        self.assertEqual(unlisted, [])


class ScriptTests(TreeCase):
    def ci(self, test: str, rest: str) -> subprocess.CompletedProcess[str]:
        """Run .ci/run with these recipes for its two targets, on a machine where nothing can be installed."""
        shutil.copytree(ROOT / ".ci", self.tree / ".ci", dirs_exist_ok=True)
        self.write("Makefile", f"setup-system:\n\t@false\ntest:\n\t@{test}\ntest-rest:\n\t@{rest}\n")
        for words in (["init"], ["add", "."], ["-c", "user.name=a", "-c", "user.email=a@b", "commit", "-m", "all"]):
            run(self.tree, "git", *words)
        return run(self.tree, "bash", ".ci/run", MAKEFLAGS="")

    @as_root
    def test_newcomer(self) -> None:
        """`make test` runs in a clone, and never as root."""
        self.write(".gitignore", "untracked\n")
        self.write("untracked", "")
        test = "test `id -u` != 0 && test ! -e untracked && touch own && echo 5 passed, 0 failed, 0 skipped"
        self.ends(self.ci(test, "echo 2 passed, 0 failed, 0 skipped"), 0, "7 passed, 0 failed, 0 skipped")
        self.assertFalse((self.tree / "own").exists())

    def test_files_left_outside(self) -> None:
        """A file that `make test` leaves in the home, or among the temporary files, is named and fails the run."""
        for folder in ("$$HOME", "$$TMPDIR"):
            done = self.ci(
                f"touch {folder}/stray; echo 5 passed, 0 failed, 0 skipped", "echo 0 passed, 0 failed, 0 skipped"
            )
            self.assertIn("/stray", self.ends(done, 1, "5 passed, 1 failed, 0 skipped"))

    def test_sum(self) -> None:
        """The last line counts both targets."""
        done = self.ci("echo 5 passed, 0 failed, 1 skipped", "echo 2 passed, 0 failed, 3 skipped")
        self.ends(done, 0, "7 passed, 0 failed, 4 skipped")

    def test_rest_after_failure(self) -> None:
        """The rest runs also after `make test` has failed."""
        done = self.ci("echo 5 passed, 2 failed, 0 skipped; false", "echo 2 passed, 0 failed, 0 skipped")
        self.ends(done, 1, "7 passed, 2 failed, 0 skipped")

    def test_broken_off(self) -> None:
        """A target that counts nothing, or fails without counting a failure, is one failure."""
        self.ends(self.ci("true", "echo 2 passed, 0 failed, 0 skipped; false"), 1, "2 passed, 2 failed, 0 skipped")

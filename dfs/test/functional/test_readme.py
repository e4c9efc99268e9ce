"""The README and the tutorial, typed in order."""

import os
import re
import shlex
import subprocess
import sys

from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.served import ServeCase
from dfs.test.pieces import ROOT

BLOCK = re.compile(r"^```(sh|python)\n(.*?)^```", re.MULTILINE | re.DOTALL)
SET_UP = "python3 tools/bootstrap.py && .venv/bin/"  # `make test` has done that already


class PageCase(ServeCase):
    def begin(self, page):
        """Start the `dfs serve` of the page's first block.  Returns its other blocks of shell, and those of Python."""
        (_, first), *blocks = BLOCK.findall((ROOT / page).read_text())
        self.environment |= {
            "HOME": self.folder,
            "PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
            "DFS_ADDRESS": self.address(1),
            "AWS_EC2_METADATA_DISABLED": "true",
            "BROWSER": "true",
        }
        program, command, *words = shlex.split(first.removeprefix(SET_UP), comments=True)
        self.assertEqual((program, command), ("dfs", "serve"))
        self.serving(self.start(words))
        shell = "".join(text for kind, text in blocks if kind == "sh")
        return ["bash", "-euo", "pipefail", "-c", shell], [text for kind, text in blocks if kind == "python"]

    def output_of(self, script):
        done = subprocess.run(
            script,
            cwd=self.folder,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=2 * TIMEOUT,
            check=False,
        )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout


class ReadmeTests(PageCase):
    def test_readme(self):
        """Each block of shell and Python works. Only those that install, or need real disks, are plain text."""
        shell, (python,) = self.begin("README.md")
        for script in (shell, [sys.executable, "-c", python]):
            self.assertIn("hello", self.output_of(script))

    def test_tutorial(self):
        """Each block works, and prints what the text says."""
        shell, () = self.begin("doc/tutorial.md")
        self.assertRegex(self.output_of(shell), r"(?s)\nhello\n.*restored.*disk2 on \S+ has failed.*all whole")


class DemoTests(ServeCase):
    def test_demo(self):
        """`make demo` stores files, and has them back after a kill, after the loss of a disk and after an undo."""
        self.command_timeout = 4 * TIMEOUT
        done = self.execute([sys.executable, str(ROOT / "tools/demo.py")])
        self.assertEqual((done.returncode, done.stdout.count(b"Every byte is the same.")), (0, 3), done)

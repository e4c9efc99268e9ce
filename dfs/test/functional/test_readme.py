"""The README, the tutorial, and the examples for the daemons and the protocol, typed as their pages have them."""

import os
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path

from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.served import ServeCase, is_running
from dfs.test.pieces import ROOT

BLOCK = re.compile(r"^```(sh|python)\n(.*?)^```", re.MULTILINE | re.DOTALL)
INSTALL = 'python3.15 -m venv ~/dfs-env && . ~/dfs-env/bin/activate && pip install ".[s3]"\n'
"""The README's first line.  `make test` has installed dfs already."""
SIZE = re.compile(r"[\d.]+ (?:[KMGT]i)?B\b")


def marked_block(page, name):
    """The block of code that follows the comment `script: NAME` on a page."""
    return re.search(rf"(?ms)^<!-- script: {name} -->\n```\w*\n(.*?)^```", (ROOT / page).read_text())[1]


def in_bash(script):
    """The command that runs a script, and ends at its first failure."""
    return ["bash", "-euo", "pipefail", "-c", script]


def without_sizes(output):
    """The lines of a command's output, without its sizes and the widths of its columns."""
    return [" ".join(SIZE.sub("SIZE", line).split()) for line in output.splitlines()]


class PageCase(ServeCase):
    def setUp(self):
        super().setUp()
        self.environment |= {
            "HOME": self.folder,
            "PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
            "AWS_EC2_METADATA_DISABLED": "true",
            "BROWSER": "true",
        }

    def begin(self, page):
        """Start the `dfs serve` of the page's first block.  Returns its other blocks of shell, and those of Python."""
        (_, first), *blocks = BLOCK.findall((ROOT / page).read_text())
        self.environment["DFS_ADDRESS"] = self.address(1)
        line = first.removeprefix(INSTALL).replace("~", self.folder)
        program, command, *words = shlex.split(line, comments=True)
        self.assertEqual((program, command), ("dfs", "serve"))
        self.serving(self.start(words))
        shell = "".join(text for kind, text in blocks if kind == "sh")
        return in_bash(shell), [text for kind, text in blocks if kind == "python"]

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

    def test_status(self):
        """On three disks `dfs status` prints the lines that the README shows, but for paths and sizes."""
        shown = re.search(r"(?ms)^\$ dfs status\n(.*?)^```", (ROOT / "README.md").read_text())[1]
        expected = set(without_sizes(shown))
        self.serve(1, self.drives("disk1", "disk2", "disk3"))
        self.dfs("put", "-", "notes/hello.txt", data=b"hello\n")

        def is_printed():
            printed = self.dfs("status").replace(self.folder, "/mnt")
            return expected <= set(without_sizes(printed))

        self.until(is_printed, "the README's status")

    def test_tutorial(self):
        """Each block works, and prints what the text says."""
        shell, () = self.begin("doc/tutorial.md")
        self.assertRegex(self.output_of(shell), r"(?s)\nhello\n.*restored.*disk2 on \S+ has failed.*all whole")


class DaemonTests(PageCase):
    """The servers as twistd daemons, on an address of the test's own."""

    def test_by_hand(self):
        """The ten lines of doc/by-hand.md read a file after the leader was killed.  Then the program of
        doc/internals/protocol.md reads files from those servers, with nothing but sockets and construct.
        """
        self.addCleanup(self.kill_daemons)
        lines = marked_block("doc/by-hand.md", "kill the leader").replace("127.0.0.1", self.address(1))
        self.assertEqual(len(lines.splitlines()), 10)
        self.assertEqual(self.output_of(in_bash(lines)).splitlines()[-1], "hello")
        self.environment["DFS_META"] = re.search(r"DFS_META=(\S+)", lines)[1]
        members = self.output_of(["dfs", "meta", "list"])
        daemons = self.daemons()
        self.assertEqual(len(daemons), 6)

        self.read_by_socket(re.search(r"(\S+) +leader +alive", members)[1])

        self.output_of(in_bash(marked_block("doc/by-hand.md", "stop the servers")))
        self.until(lambda: not any(map(is_running, daemons)), "the end of the servers")

    def read_by_socket(self, leader):
        """The page's program is refused by a protected cluster, and reads a file of two chunks from an open one."""
        program = [sys.executable, "-c", marked_block("doc/internals/protocol.md", "read a file"), leader]
        refused = self.execute([*program, "notes/hello.txt"])
        self.assertEqual((refused.returncode, refused.stdout), (1, b""))
        self.assertIn(b"permission denied", refused.stderr)

        path = self.local("large", 3 << 20)
        self.assertEqual(self.run_dfs("protect", "off").returncode, 0)
        self.assertEqual(self.run_dfs("put", path, "--name", "notes/large", "--chunk-size", "2MiB").returncode, 0)
        # Each chunk server learns from its next heartbeat that the cluster is open.
        self.until(lambda: self.execute([*program, "notes/hello.txt"]).stdout == b"hello\n", "the small file")
        self.until(lambda: self.execute([*program, "notes/large"]).stdout == Path(path).read_bytes(), "the large file")

    def daemons(self):
        """The process ids in the pid files.  A daemon removes its file when it stops."""
        return [int(path.read_text()) for path in Path(self.folder).glob("*.pid")]

    def kill_daemons(self):
        for pid in filter(is_running, self.daemons()):
            os.kill(pid, signal.SIGKILL)


class DemoTests(ServeCase):
    def test_demo(self):
        """`make demo` stores files, and has them back after a kill, after the loss of a disk and after an undo."""
        self.command_timeout = 4 * TIMEOUT
        done = self.execute([sys.executable, str(ROOT / "tools/demo.py")])
        self.assertEqual((done.returncode, done.stdout.count(b"Every byte is the same.")), (0, 3), done)

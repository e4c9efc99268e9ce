"""The README, typed in order."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.served import ServeCase
from dfs.test.pieces import ROOT

BLOCK = re.compile(r"^```(sh|python)\n(.*?)^```", re.MULTILINE | re.DOTALL)


class ReadmeTests(ServeCase):
    def test_readme(self):
        """Each block of shell and Python works. Only those that install, or need real disks, are plain text."""
        (_, first), *blocks = BLOCK.findall((ROOT / "README.md").read_text())
        self.environment |= {
            "HOME": self.folder,
            "PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
            "DFS_ADDRESS": self.address(1),
            "AWS_EC2_METADATA_DISABLED": "true",
            "BROWSER": "true",
        }
        Path(self.folder, "Pictures").mkdir()
        Path(self.folder, "Pictures", "cat.jpg").write_bytes(b"a cat")
        program, command, *words = shlex.split(first, comments=True)
        self.assertEqual((program, command), ("dfs", "serve"))
        self.serving(self.start(words))
        shell = "".join(text for kind, text in blocks if kind == "sh")
        (python,) = (text for kind, text in blocks if kind == "python")
        for script in (["bash", "-euo", "pipefail", "-c", shell], [sys.executable, "-c", python]):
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
            self.assertIn("hello", done.stdout)

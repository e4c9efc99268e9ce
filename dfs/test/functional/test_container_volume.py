"""What the image's entry advises for a volume of 0.2.0, typed as it is printed."""

import hashlib
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.test_released import DIGESTS, ReleasedCase, unpack
from dfs.test.pieces import ROOT

RELEASE_0_2_0 = "051896f9"


class VolumeTests(ReleasedCase):
    def run_in_volume(self, *words):
        return subprocess.run(
            words, cwd=self.folder, env=self.environment, capture_output=True, text=True, check=False, timeout=TIMEOUT
        )

    def test_files_are_copied_out(self):
        """The entry starts nothing.  The line that it prints copies every file out, and leaves no server running."""
        self.dir = os.path.join(self.folder, "dfs-cluster")
        os.rename(unpack(self, RELEASE_0_2_0, "semidbm"), self.dir)
        self.reserve_addresses()

        refused = self.run_in_volume(sys.executable, ROOT / "tools" / "container.py", "serve")
        self.assertEqual(refused.returncode, 2, refused.stderr)
        self.assertFalse(Path(self.folder, "data").exists())

        advised = re.search(r"sh -c '(.*)'", refused.stderr)[1].replace("/files", "files")
        copying = self.run_in_volume("sh", "-ec", f'dfs() {{ {shlex.join(self.dfs_program)} "$@"; }}; {advised}')
        self.assertEqual(copying.returncode, 0, copying.stderr)
        self.assertEqual(set(self.pids().values()), {None})

        files = Path(self.folder, "files")
        copied = set()
        for path in files.rglob("*"):
            if not path.is_dir():
                content = os.readlink(path).encode() if path.is_symlink() else path.read_bytes()
                copied.add(f"{hashlib.sha256(content).hexdigest()} {path.relative_to(files)}")

        self.dfs("cluster", "up")
        stored = self.python(DIGESTS, self.nodes()["meta-1"]["address"]).splitlines()
        self.assertEqual(copied, {line for line in stored if not line.endswith("/")})
        self.assertTrue(copied)

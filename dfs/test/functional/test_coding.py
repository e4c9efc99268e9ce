"""Erasure coding on real processes."""

import contextlib
import os
import random
import shutil
import subprocess
from pathlib import Path

from dfs.mount import fusermount
from dfs.test.functional.cluster import RealClusterCase
from dfs.test.functional.served import ServeCase

MIB = 1 << 20
FSSPEC = """
import fsspec, shutil, sys
path, how = sys.argv[1:]
files = fsspec.filesystem("dfs")
if how == "put":
    files.put_file(path, "media/put")
else:
    with open(path, "rb") as source, files.open("media/open", "wb") as target:
        shutil.copyfileobj(source, target)
"""


class DoorTests(ServeCase):
    def test_doors(self):
        """What fsspec, the mount and S3 write is coded when it is acknowledged (S68).  With two of six disks gone,
        `dfs get`, S3 ranges and the mount are right, and uploads go on (S60)."""
        served = self.serve_new(6)
        s3, draw, path = self.s3(self.gateway_url), random.Random(1), self.local("big", 9 * MIB + 70_001)
        content, mount = Path(path).read_bytes(), Path(self.document("mount", "mounted")["folder"])
        self.addCleanup(subprocess.run, [fusermount.PROGRAM, "-uzq", mount], stderr=subprocess.DEVNULL)
        s3.create_bucket(Bucket="media")
        doors = {
            "command": lambda: self.upload(path, "media/command", "--chunk-size", "256KiB"),  # shards in all orders
            "parts": lambda: s3.upload_file(path, "media", "parts"),
            "mount": lambda: shutil.copyfile(path, mount / "media/mount"),
            "put": lambda: self.python(FSSPEC, path, "put"),
            "open": lambda: self.python(FSSPEC, path, "open"),
        }
        for name, write in doors.items():
            write()
            self.assertEqual(self.schemes(f"media/{name}"), {"4+2"}, name)  # a conversion begins ten seconds later
        self.power_off(served)
        self.unplug(*self.disks("disk2", "disk5"))
        self.power_on(served)
        for key in doors:
            self.assert_same(f"media/{key}", path)
            self.assertTrue((mount / "media" / key).read_bytes() == content, key)
            for first in (0, 8 * MIB - 3, len(content) - 5, *draw.sample(range(len(content)), 5)):
                last = min(first + draw.choice((0, 70_000, MIB)), len(content) - 1)
                found = s3.get_object(Bucket="media", Key=key, Range=f"bytes={first}-{last}")["Body"].read()
                self.assertTrue(found == content[first : last + 1], f"{key}: {first}-{last}")
        s3.upload_file(path, "media", "by-s3")
        shutil.copyfile(path, mount / "media/by-mount")
        self.upload(path, "media/by-command")
        for name in ("by-s3", "by-mount", "by-command"):
            self.assert_same(f"media/{name}", path)


class ConversionTests(RealClusterCase):
    def stored(self):
        """Bytes of the chunk files on all disks."""
        total = 0
        for path in (path for name in self.pids() if name.startswith("chunk") for path in self.chunk_files(name)):
            with contextlib.suppress(FileNotFoundError):  # deleted since it was listed
                total += os.path.getsize(path)
        return total

    def test_six_disks(self):
        """S60, S63: at 4+2 a file takes half of what three copies take, also if every process is killed while it is
        coded; it is read with two disks off; and the command refuses what does not fit or is less safe."""
        self.up(meta=1, chunks=6)
        path = self.local("big", 24 * MIB + 5 * 65_537)
        self.upload(path, "media/big", "--chunk-size", "1MiB")
        self.assertIn("these fit: 4+2, 5+1", self.dfs("redundancy", "media", "6+2", code=1))
        self.assertIn("add --yes", self.dfs("redundancy", "media", "5+1", code=2))
        self.assertIn("buckets only", self.dfs("redundancy", "media/deep", "4+2", code=2))
        self.assertIn("stored as 4+2: each byte takes 1.50", self.dfs("redundancy", "media", "auto"))
        self.until(lambda: self.stored() > 3.05 * os.path.getsize(path) or "4+2" in self.schemes("media/big"), "shards")
        self.kill(*self.pids())
        self.heal()
        self.assertIn("No file waits", self.dfs("redundancy", "--wait"))
        self.assertEqual(self.schemes("media/big"), {"4+2"}, self.dfs("stat", "--name", "media/big"))
        self.until(lambda: self.stored() <= 1.55 * os.path.getsize(path), "the end of the copies", 120)
        self.dfs("fsck", "--deep")
        self.assertRegex(self.dfs("status"), r"1 bucket set separately; free space for about [1-9]")
        self.kill("chunk-2", "chunk-5")
        self.assert_same("media/big", path)
        self.upload(path, "media/again")
        self.heal()
        self.dfs("rm", "media/big", "media/again")
        self.until(lambda: not self.stored(), "the end of the shards")

    def test_kills(self):
        """S67: kill -9 of the leader during coding, of a coding server during a change of scheme, and of all during a
        repair.  The scenarios of S67 kill each of them at each step."""
        self.up(meta=3, chunks=7, DFS_MOVE_RATE="6MiB")
        self.upload(path := self.local("big", 12 * MIB), "media/big", "--chunk-size", "512KiB")
        for victims, former, scheme in ((lambda: [self.leader()], "3", "4+2"), (self.busiest, "4+2", "3+2")):
            self.dfs("redundancy", "media", scheme, "--yes")
            self.until(lambda both={former, scheme}: self.schemes("media/big") == both, "half a conversion")
            self.interrupt(victims(), path)
            self.assertEqual(self.schemes("media/big"), {scheme})
        self.restart(DFS_MOVE_RATE="1MiB")  # about 9 MiB are moved, and a second's worth goes at once
        (lost,) = self.busiest()
        self.kill(lost)
        shutil.rmtree(os.path.join(self.dir, lost, "data"))
        self.until(self.is_repairing, "a repair")
        self.interrupt([name for name in self.pids() if name != lost], path)

    def restart(self, **settings):
        """Settings change only while no server runs."""
        self.dfs("cluster", "down")
        self.environment.update(settings)
        self.heal()

    def is_repairing(self):
        """Whether some shards have been made again, and others are still missing."""
        status = self.document("status")
        return bool(status["debt"]["chunks"] and status["healing"]["rate"])

    def busiest(self):
        """The living server that holds the most.  Each holder codes or repairs some chunks."""
        living = [each for each in self.document("status")["chunk_servers"] if each["state"] == "alive"]
        return [max(living, key=lambda each: each["chunks"])["name"]]

    def interrupt(self, names, path):
        """Kill them, and see the work end with every shard proven."""
        self.kill(*names)
        self.heal()
        self.assert_same("media/big", path)
        self.dfs("redundancy", "--wait")
        self.until(lambda: not self.run_dfs("fsck", "--deep", "--dir", self.dir).returncode, "a whole file", 120)

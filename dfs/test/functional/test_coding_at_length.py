"""Erasure coding on real processes, where it takes too long for `make test`."""

import os
import random
import shutil
import subprocess
from pathlib import Path

from dfs.mount import fusermount
from dfs.test.functional.served import ServeCase

MIB = 1 << 20
FSSPEC = """
import fsspec, shutil, sys
meta, path, how = sys.argv[1:]
files = fsspec.filesystem("dfs", meta=meta)
if how == "put":
    files.put_file(path, "media/put")
else:
    with open(path, "rb") as source, files.open("media/open", "wb") as target:
        shutil.copyfileobj(source, target)
"""


class RealTests(ServeCase):
    timeout = 900

    def schemes(self, name):
        return {chunk.get("scheme", "3") for chunk in self.document("stat", "--name", name)["chunks"]}

    def test_doors(self):
        """S60: with two of six disks off, `dfs get`, S3 ranges and the mount are right, and uploads go on."""
        url = self.document("cluster", "up", "-m", "1", "-s", "6")["gateway"]
        self.dfs("redundancy", "/", "4+2")
        s3, draw, path = self.s3(url), random.Random(1), self.local("big", 9 * MIB + 70_001)
        content, mount = Path(path).read_bytes(), Path(self.document("mount", "mounted")["folder"])
        self.addCleanup(subprocess.run, [fusermount.PROGRAM, "-uzq", mount], stderr=subprocess.DEVNULL)
        s3.create_bucket(Bucket="media")
        for pair in ((1, 2), (3, 4), (5, 6)):  # the 37 chunks have their shards in different orders
            self.upload(path, f"media/{pair[0]}", "--chunk-size", "256KiB")
            s3.upload_file(path, "media", f"parts-{pair[0]}")
        self.dfs("redundancy", "--wait")
        listed = self.dfs("ls", "-l", "-r", "media")
        self.assertEqual(listed.count(" 4+2 "), 6, listed)
        for pair in ((1, 2), (3, 4), (5, 6)):
            self.kill(*(f"chunk-{number}" for number in pair))
            for key in (str(pair[0]), f"parts-{pair[0]}"):
                self.assert_same(f"media/{key}", path)
                self.assertTrue((mount / "media" / key).read_bytes() == content, key)
                for first in (0, 8 * MIB - 3, len(content) - 5, *draw.sample(range(len(content)), 5)):
                    last = min(first + draw.choice((0, 70_000, MIB)), len(content) - 1)
                    found = s3.get_object(Bucket="media", Key=key, Range=f"bytes={first}-{last}")["Body"].read()
                    self.assertTrue(found == content[first : last + 1], f"{key}: {first}-{last}")
            s3.upload_file(path, "media", "by-s3")
            shutil.copyfile(path, mount / "media/by-mount")
            self.dfs("upload", "--file", path, "--name", "media/by-command", "--force")
            for name in ("by-s3", "by-mount", "by-command"):
                self.assert_same(f"media/{name}", path)
            self.dfs("cluster", "up")

    def test_coded_by_every_door(self):
        """S68: what fsspec, the mount and an S3 multipart upload write is coded when it is acknowledged."""
        url = self.document("cluster", "up", "-m", "1", "-s", "6")["gateway"]
        self.dfs("redundancy", "/", "4+2")
        s3, path = self.s3(url), self.local("big", 17 * MIB + 70_001)
        mount = Path(self.document("mount", "mounted")["folder"])
        self.addCleanup(subprocess.run, [fusermount.PROGRAM, "-uzq", mount], stderr=subprocess.DEVNULL)
        s3.create_bucket(Bucket="media")
        meta = self.nodes()["meta-1"]["address"]
        doors = {
            "parts": lambda: s3.upload_file(path, "media", "parts"),
            "mount": lambda: shutil.copyfile(path, mount / "media/mount"),
            "put": lambda: self.python(FSSPEC, meta, path, "put"),
            "open": lambda: self.python(FSSPEC, meta, path, "open"),
        }
        for name, write in doors.items():
            write()
            self.assertEqual(self.schemes(f"media/{name}"), {"4+2"}, name)  # a conversion begins ten seconds later
        self.kill("chunk-1", "chunk-4")
        for name in doors:
            self.assert_same(f"media/{name}", path)

    def test_kills(self):
        """S67: kill -9 of the leader, of a coding server or of all, during coding, a repair and a change of scheme."""
        self.up(meta=3, chunks=7, DFS_MOVE_RATE="6MiB")
        self.upload(path := self.local("big", 12 * MIB), "media/big", "--chunk-size", "512KiB")
        for victims in (lambda: [self.leader()], self.busiest, self.pids):
            for former, scheme in (("3", "4+2"), ("4+2", "3+2")):
                self.dfs("redundancy", "media", scheme, "--yes")
                self.until(lambda both={former, scheme}: self.schemes("media/big") == both, "half a conversion")
                self.interrupt(victims(), path)
                self.assertEqual(self.schemes("media/big"), {scheme})
            self.restart(DFS_MOVE_RATE="1MiB")  # about 9 MiB are moved, and a second's worth goes at once
            (lost,) = self.busiest()
            self.kill(lost)
            shutil.rmtree(os.path.join(self.dir, lost, "data"))
            self.until(self.is_repairing, "a repair")
            names = [name for name in victims() if name != lost]
            self.assertTrue(self.is_repairing(), "the repair ended before the kill")
            self.interrupt(names, path)
            self.restart(DFS_MOVE_RATE="6MiB")
            self.dfs("redundancy", "media", "3", "--wait")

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

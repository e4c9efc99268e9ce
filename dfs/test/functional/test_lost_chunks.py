"""Every recorded copy of a chunk is lost, on real processes."""

import os
import subprocess
from pathlib import Path

from dfs.chunkserver.reports.commit import CommitBatcher
from dfs.protocol.errors import Busy
from dfs.protocol.messages import ChunkCommit
from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.served import ServeCase

CONTENT = os.urandom(8 << 20)  # too large for a batch


def replicas(disk: str) -> list[Path]:
    """The chunk files of a disk, by rising generation."""
    return sorted(Path(disk, "chunks").rglob("*.chunk"), key=lambda path: int(path.name.split(".")[1]))


class LostChunkTests(ServeCase):
    def is_readable(self, name: str) -> bool:
        return self.run_dfs("cat", name, "--dir", self.dir, DFS_PATIENCE="2").stdout == CONTENT

    def fail_first_commit(self) -> Path:
        """Make the first write fail after its bytes are durable.  Returns a path that exists once it has.

        The servers inherit the patch, because they are forks of this process.
        """
        commit = CommitBatcher.commit
        failed = Path(self.folder, "failed")

        async def fail_first(batcher: CommitBatcher, chunk: ChunkCommit) -> None:
            if chunk.length == len(CONTENT) and not failed.exists():
                failed.touch()
                raise Busy("the first attempt fails")
            await commit(batcher, chunk)

        self.patch(CommitBatcher, "commit", fail_first)
        self.environment["DFS_SHORT_CIRCUIT"] = "off"  # writes through shared memory are committed in another way
        return failed

    def test_salvage(self) -> None:
        """The replica of a failed write stands in for the lost one, also on an encrypted disk."""
        disk, key = self.disks("disk", "disk.key")
        self.assertEqual(self.run_dfs("disk-key", "create", key).returncode, 0)
        failed = self.fail_first_commit()
        served = self.serve(1, [disk], "--disk-key-file", key)
        self.dfs("put", "-", "box/file", "--chunk-size", "8MiB", data=CONTENT)
        self.assertTrue(failed.exists())
        self.assertEqual(served.stop(), 0)

        committed = replicas(disk)[-1]
        committed.unlink()
        self.power_on(served)
        self.until(lambda: self.is_readable("box/file"), "the salvaged chunk")
        self.assertIn(committed, replicas(disk))

    def test_upload_is_refused(self) -> None:
        """An upload whose disk has died meanwhile fails and leaves no name.  Another one from the start succeeds."""
        disks = self.disks("a", "b", "c", "d")
        self.serve(1, disks)

        # Without a member on the lost disk, no election can use up the upload's patience.
        self.until(lambda: len(self.seats()) == 3, "three members")
        (lost,) = (disk for disk in disks if not Path(disk, "metadata").exists())

        words = "put", "-", "box/file", "--replication", "1", "--chunk-size", "128KiB"
        upload = self.begin(*words, stdin=subprocess.PIPE, env=self.environment | {"DFS_PATIENCE": "4"})
        assert upload.stdin is not None
        upload.stdin.write(CONTENT)
        upload.stdin.flush()
        self.until(lambda: sum(len(replicas(disk)) for disk in disks) >= 63, "all chunks but the last")
        self.unplug(lost)
        self.until(lambda: "SOME DATA CANNOT BE READ" in self.dfs("status"), "the loss")

        _, errors = upload.communicate(timeout=TIMEOUT)
        self.assertEqual(upload.returncode, 5)
        self.assertIn("was lost with its disks", errors.decode())
        self.dfs("cat", "box/file", code=3)

        self.dfs(*words, data=CONTENT)
        self.assertTrue(self.is_readable("box/file"))

"""The audit log of a `dfs serve` that is killed, loses disks and has full ones, against what its client was told."""

import contextlib
import json
import os
import subprocess
import threading
from itertools import count
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from dfs.simulation.checks.audit import Deed, compare_audit, deed_of
from dfs.test.functional.served import ServeCase, content

PUT, DELETE = "s3:PutObject", "s3:DeleteObject"


class Witness:
    """An S3 client that tries each deed once, and remembers the answers.

    :ivar unanswered: these may or may not have happened.
    """

    def __init__(self, s3: Any) -> None:
        self.s3 = s3
        self.acknowledged: list[Deed] = []
        self.unanswered: list[Deed] = []
        self.refused: list[Deed] = []
        self._numbers = count()
        self._deletable: list[str] = []

    def put(self, bucket: str = "box") -> bool:
        key = f"object-{next(self._numbers)}"
        is_stored = self._try((PUT, f"{bucket}/{key}"), self.s3.put_object, Bucket=bucket, Key=key, Body=content(key))
        if is_stored:
            self._deletable.append(key)
        return is_stored

    def delete(self) -> bool:
        key = self._deletable.pop(0)
        return self._try((DELETE, f"box/{key}"), self.s3.delete_object, Bucket="box", Key=key)

    def work_until_failure(self) -> None:
        while self.put() and self.put() and self.delete():
            pass

    def _try(self, deed: Deed, call: Any, **arguments: object) -> bool:
        try:
            call(**arguments)
        except ClientError as error:
            is_refusal = error.response["ResponseMetadata"]["HTTPStatusCode"] < 500
            (self.refused if is_refusal else self.unanswered).append(deed)
        except BotoCoreError:
            self.unanswered.append(deed)
        else:
            self.acknowledged.append(deed)
            return True
        return False

    def happened(self) -> list[Deed]:
        """A listing decides about the deeds that got no answer."""
        pages = self.s3.get_paginator("list_objects_v2").paginate(Bucket="box")
        listed = {f"box/{each['Key']}" for page in pages for each in page.get("Contents", ())}
        return self.acknowledged + [deed for deed in self.unanswered if (deed[1] in listed) == (deed[0] == PUT)]


class AuditTests(ServeCase):
    def test_bad_days(self) -> None:
        """Each change has one line with its user, and no line is false.  The comparison notices either fault."""
        disks = self.drives("d1", "d2", "d3", "d4", size="600m")
        self.environment["DFS_DEAD_AFTER"] = "6"
        served = self.serve(1, disks)
        witness = Witness(self.s3(self.gateway_url))
        for bucket in "box", "tight":
            witness.s3.create_bucket(Bucket=bucket)
        self.dfs("quota", "set", "tight", "1")
        self.until(lambda: len(self.seats()) == 3, "three members")

        # The first kill leaves the disks as they are.  After the second, that of the leader is replaced.
        self.kill_under_load(served, witness)
        served = self.power_on(served)
        self.until(witness.put, "an upload after the start")
        leader = json.loads(self.dfs("audit", "--json", "--name", "box/").splitlines()[-1])["member"]
        self.kill_under_load(served, witness)
        self.replace(disks, leader)
        self.power_on(served)
        self.until(witness.put, "an upload after the second start")
        self.until(lambda: leader not in [member["name"] for member in self.status()["meta"]], "a new member")

        # A refusal lies on its member's disk.  So it is read before a full disk may move that member.
        self.assertFalse(witness.put("tight"))
        refusals = [line for line in self.lines_of(self.dfs("audit", "--json")) if line["outcome"] != "ok"]
        self.assertEqual(list(map(deed_of, refusals)), witness.refused)

        fillers = [self.fill(disk) for disk in disks]
        self.assertEqual([witness.delete() for _ in range(8)], [True] * 8)
        for filler in fillers:
            os.unlink(filler)

        # A member that the full disks have set moving does not answer until it has arrived.
        def complete_audit():
            done = self.run_dfs("audit", "--json", "--dir", self.dir)
            return done if done.returncode == 0 else None

        done = self.until(complete_audit, "an answer of every member")
        self.assertIn(f"the logins and refusals that {leader} answered are missing", done.stderr.decode())
        self.assertNotIn("changes", done.stderr.decode())
        lines = self.lines_of(done.stdout)
        happened = witness.happened()
        self.assertEqual(compare_audit(lines, happened, happened), [])
        self.assertEqual({line["user"] for line in lines}, {"admin"})
        if [line for line in lines if line["outcome"] != "ok"] != refusals:  # only if their member has gone
            self.assertEqual([line for line in lines if line["outcome"] != "ok"], [])
            self.assertIn(refusals[0]["member"], done.stderr.decode())

        forged = [*lines[1:], lines[-1], *(line | {"outcome": "ok"} for line in refusals)]
        self.assertEqual(len(compare_audit(forged, happened, happened)), 3)

    def lines_of(self, output: str | bytes) -> list[Any]:
        """The lines about the witness's objects."""
        return [line for line in map(json.loads, output.splitlines()) if "/object-" in deed_of(line)[1]]

    def kill_under_load(self, served: Any, witness: Witness) -> None:
        enough = len(witness.acknowledged) + 30
        worker = threading.Thread(target=witness.work_until_failure)
        worker.start()
        try:
            self.until(lambda: len(witness.acknowledged) >= enough, "some changes")
        finally:
            self.power_off(served)
            worker.join()

    def replace(self, disks: list[str], member: str) -> None:
        """Mount an empty file system in the place of this member's."""
        lost = disks[int(member.rpartition(".")[0].rpartition("-")[2]) - 1]
        self.assertTrue(os.path.exists(f"{lost}/metadata/audit.log"))
        subprocess.run(["umount", lost], check=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=600m", "tmpfs", lost], check=True)
        self.dir = next(disk for disk in disks if disk != lost)

    def fill(self, disk: str) -> str:
        """Take all free space, as another program would.  Returns the file that holds it."""
        path = f"{disk}/filler"
        with open(path, "wb") as file:

            def is_full() -> bool:
                space = os.statvfs(disk)
                with contextlib.suppress(OSError):  # dfs has taken some of it meanwhile
                    os.posix_fallocate(file.fileno(), os.path.getsize(path), space.f_bavail * space.f_bsize)
                return not os.statvfs(disk).f_bavail

            self.until(is_full, "a full disk")
        return path

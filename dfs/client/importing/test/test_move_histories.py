"""Random histories of a bucket: writes, versioning, other sources, imports and moves with any flags, and kills."""

import contextlib
import re
from collections import Counter
from itertools import count
from random import Random

from dfs.client.errors import Unavailable
from dfs.client.importing.test.minio import FakeMinio
from dfs.client.importing.test.test_move import MoveCase

SEEDS = range(24)
STEPS = 9
KEYS = ("a", "a/hidden", "b")
OLDER_EXPIRE = (
    "<Rule><ID>older</ID><Status>Enabled</Status><Filter/>"
    "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>"
)
TWO_DAYS_MS = 2 * 86_400_000


class HistoryTests(MoveCase):
    def test_erased_versions(self):
        """Each version that a run erases is in dfs, or its question has counted it.  A move that ends with no error
        leaves nothing behind."""
        self.bodies = (str(number).encode() for number in count())
        self.seen = Counter()
        for seed in SEEDS:
            self.draw = Random(seed)
            self.minio = FakeMinio(f"old-{seed}")
            self.fill_source()
            for _ in range(STEPS):
                self.draw.choice([self.write, self.write, self.change_source, self.run_once, self.run_once])()
            self.run_once()
        for case in "proven", "dropped", "killed", "held back":
            self.assertGreater(self.seen[case], 0, f"no seed has a version or a run that was {case}")

    def fill_source(self):
        self.minio.versioning = self.draw.choice(["", "", "Enabled"])
        self.minio.documents["lifecycle"] = f"<L>{self.draw.choice(['', '', OLDER_EXPIRE])}</L>"
        self.write()

    def write(self):
        for key in self.draw.choices(KEYS, k=3):
            if self.draw.random() < 0.75:
                self.minio.put(key, next(self.bodies))
            elif self.minio.versioning:
                self.minio.put(key, None)
            else:
                self.minio.objects.pop(key, None)

    def change_source(self):
        """The owner turns versioning on, days pass, or the bucket of that name is now another one."""
        former = self.minio
        change = self.draw.choice(["versioning", "days", "deployment", "made anew"])
        if change == "versioning":
            former.versioning = "Enabled"
        elif change == "days":
            former.now_ms += TWO_DAYS_MS
        else:
            deployment = f"{former.deployment}-next" if change == "deployment" else former.deployment
            self.minio = FakeMinio(former.bucket, deployment, former.made_ms + (change == "made anew"))
            self.minio.now_ms = former.now_ms
            self.fill_source()

    def run_once(self):
        draw = self.draw
        flags = {"move": draw.random() < 0.8, "force": draw.random() < 0.5, "delete": draw.random() < 0.3}
        requests_left = draw.choice([None, draw.randrange(30)])
        writes_late = draw.random() < 0.3
        agreed = 0
        erased = []

        async def agree(question):
            nonlocal agreed
            agreed = sum(map(int, re.findall(r"dfs will not keep (\d+)", question)))

        def hook(step):
            nonlocal requests_left, writes_late
            if step == "get_bucket_versioning" and writes_late:  # the move has just turned it on
                writes_late = False
                self.write()
            if requests_left is not None:
                requests_left -= 1
                self.minio.is_dead = requests_left < 0

        self.minio.hook = hook
        self.minio.on_erase = erased.append
        with contextlib.suppress(Unavailable):
            result = self.bring(confirm=agree, **flags)
            if flags["move"] and not (self.observed.errors or result.differing):
                self.assertEqual(self.there(), {}, self.minio.bucket)

        here = self.do(self.identities())
        lost = [each for each in erased if (each.time_ms, each.body) not in here]
        self.assertLessEqual(len(lost), agreed, (self.minio.bucket, lost))
        self.seen["proven"] += len(erased) - len(lost)
        self.seen["dropped"] += len(lost)
        self.seen["killed"] += self.minio.is_dead
        self.seen["held back"] += any("dfs lacks" in each for each in self.observed.errors)

    async def identities(self):
        """The original time and the bytes of each version in dfs.  The source gives no two the same time."""
        found = set()
        async for each in self.fs.versions.list(f"{self.minio.bucket}/"):
            if each.provenance:
                body = each.info and await self.fs.at_version(each.version_id).read(each.name)
                found.add((each.provenance.time_ms, body))
        return found

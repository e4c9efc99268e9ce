"""Seeded sequences of calls through the gateway, compared with a plain model.  DFS_S3_SEEDS=100 tries more."""

import os
from itertools import pairwise

from dfs.client.s3_formats import lifecycle as client_lifecycle
from dfs.gateway.s3 import lifecycle
from dfs.gateway.test.model import KEYS, PREFIXES, Sequence
from dfs.gateway.test.simulated import GatewayCase
from dfs.metaserver.background import expiry
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.test.marks import slow

SEEDS = int(os.environ.get("DFS_S3_SEEDS", "5"))
STEPS = 30
DAY = 30  # seconds
TWO_PASSES = 22  # seconds; the second one finds the markers that the first has left alone


class WholeSequence(Sequence):
    """With what MinIO cannot be asked: days that pass, renames and undo."""

    def __init__(self, case, bucket, seed):
        super().__init__(case.s3, bucket, seed)
        self.fs, self.run, self.clock = case.fs, case.cluster.run, case.cluster.world.clock
        self.folder, self.moments = f"{bucket}/", []

    def changes(self):
        return [*super().changes(), self.rename, self.undo]

    def steps(self):
        return [*super().steps(), self.rename_folder, self.remember, self.remember, self.undo, *[self.expire] * 2]

    def learn_ids(self):
        """Of the versions that were not made by a call of S3."""
        versions = sorted(self.model.versions, key=lambda each: each.body is None)
        for version, shown in zip(versions, self.shown_versions(self.call("list_object_versions")), strict=False):
            version.id = version.id or shown[1].replace("null", "")

    def move(self, source, key):
        """The file keeps its age.  To the old name it is a delete, and to the new one a write."""
        moved = self.model.write(key, source.body)
        moved.origin, moved.aged_from = source.origin, source.aged_from
        self.model.write(source.key, None)

    def rename(self):
        if present := list(self.model.present().values()):
            source = self.random.choice(present)
            key = self.random.choice([each for each in KEYS if each != source.key])
            self.run(self.fs.rename(self.folder + source.key, self.folder + key, replace=True))
            self.move(source, key)
            self.learn_ids()

    def rename_folder(self):
        old, new = self.random.sample(("d/", "f/"), 2)
        if sources := [each for key, each in self.model.present().items() if key.startswith(old)]:
            self.run(self.fs.folders.rename(self.folder + old, self.folder + new, replace=True))
            for source in sources:
                self.move(source, new + source.key.removeprefix(old))
            self.learn_ids()

    def remember(self):
        present = [(each, each.aged_from) for each in self.model.present().values()]
        self.moments.append((self.run(self.fs.history.moment(self.folder, "now")), present))

    def undo(self):
        """A version that only one marker has hidden since loses that marker.  Any other comes back as a new one."""
        if not self.moments:
            return
        (moment, then), model = self.random.choice(self.moments), self.model
        prefix, deletes = self.random.choice(("", "d/")), self.random.random() < 0.5
        result = self.run(self.fs.history.undo(self.folder + prefix, moment, delete=deletes))
        present = {key: each for key, each in model.present().items() if key.startswith(prefix)}
        restored = 0
        for version, aged_from in (each for each in then if each[0].key.startswith(prefix)):
            now = present.pop(version.key, None)
            if now and now.origin == version.origin:
                continue
            restored += 1
            if not now and model.of(version.key)[1:2] == [version] and version.aged_from == aged_from:
                model.erase(model.of(version.key)[0])
            else:
                model.write(version.key, version.body).origin = version.origin
        for key in present if deletes else ():
            model.write(key, None)
        self.check("undo", (restored, deletes * len(present), ()), (result.restored, result.deleted, result.failed))
        self.learn_ids()

    def expire(self):
        """A day passes, a few more changes are made, and a rule holds for less than another day."""
        self.clock.advance(DAY + 1)
        today, random = next(self.model.serials), self.random
        for _ in range(random.randrange(5)):
            self.change_something([])
        prefix, expiration = random.choice(PREFIXES), random.choice((None, "Days", "ExpiredObjectDeleteMarker"))
        kept = random.choice((0, 1, 2) if expiration is None else (None, 0, 1))
        rule = {"ID": "rule", "Status": "Enabled", "Filter": {"Prefix": prefix}}
        if expiration:
            rule["Expiration"] = {expiration: 1 if expiration == "Days" else True}
        if kept is not None:
            rule["NoncurrentVersionExpiration"] = {"NoncurrentDays": 1, "NewerNoncurrentVersions": kept}
        answer = self.call("put_bucket_lifecycle_configuration", LifecycleConfiguration={"Rules": [rule]})
        self.check("put a rule", None, answer.get("Code"))
        self.clock.advance(TWO_PASSES)
        self.call("delete_bucket_lifecycle")
        for key in sorted({each.key for each in self.model.versions if each.key.startswith(prefix)}):
            self.expire_key(key, today, expiration, kept)
        self.learn_ids()

    def expire_key(self, key, today, expiration, kept):
        """What has a serial below ``today`` is a day old.  An older version is as old as the next newer one."""
        model = self.model
        if expiration == "Days" and key in model.present() and model.present()[key].aged_from < today:
            model.write(key, None)
        for newer, version in list(pairwise(model.of(key)))[kept:] if kept is not None else ():
            if newer.serial < today:
                model.erase(version)
        match model.of(key):
            case [lone] if lone.body is None and expiration and (expiration != "Days" or lone.serial < today):
                model.erase(lone)


class ModelTests(GatewayCase):
    settings = ClusterSettings(meta_nodes=1, keep_deleted=3600.0)

    def play(self, make):
        for seed in range(SEEDS):
            if seed:
                self.setUp()  # boto3 signs with the real time, so the cluster's must not run far ahead
            self.assertEqual(make(seed).play(STEPS)[:1], [], f"seed {seed}")

    @slow
    def test_s3(self):
        """Every answer about versions, markers and pages is the model's, whatever changes between two pages."""
        self.play(lambda seed: Sequence(self.s3, "seeded", seed))

    @slow
    def test_lifecycle_rename_and_undo(self):
        """The same with rules of expiry, which read pages of two versions here, and with renames and undo."""
        for module in (lifecycle, client_lifecycle):
            self.patch(module, "DAY_MS", 1000 * DAY)
        self.patch(expiry, "MAX_TOGETHER", 3)
        self.play(lambda seed: WholeSequence(self, "seeded", seed))

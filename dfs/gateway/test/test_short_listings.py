"""The listings that read only what they show give the same as the whole ones."""

from dfs.gateway.test.simulated import GatewayCase
from dfs.metaserver.tables import history
from dfs.protocol.errors import BadRequest
from dfs.protocol.values import MAX_NAME, MAX_PROPERTIES
from dfs.test.marks import slow


@slow
class ShortListingTests(GatewayCase):
    def store(self, name):
        self.cluster.world.run(1.0)
        self.cluster.run(self.fs.upload(b"", name, replace=True))

    def test_newest_versions(self):
        """With a limit, the versions of a name are the beginning of its whole list."""
        self.patch(history, "PAGE_BYTES", 2 * (MAX_NAME + MAX_PROPERTIES))
        run = self.cluster.run
        run(self.fs.history.configure("box", keep=3600))
        for number in range(7):
            if number == 2:
                run(self.fs.versions.enable("box"))
            self.store("box/a")
            if number in (3, 5):
                self.cluster.world.run(1.0)
                run(self.fs.versions.delete("box/a"))
        self.store("box/ab")
        whole = run(self.fs.history.versions("box/a"))
        self.assertEqual(len(whole), 9)
        for limit in range(1, 11):
            self.assertEqual(run(self.fs.history.versions("box/a", limit=limit)), whole[:limit])
        self.assertRaises(BadRequest, run, self.fs.history.versions("box/a", limit=0))

    def test_buckets(self):
        """ListBuckets gives each bucket with its own time, in pages too.  One that has only a delete marker counts."""
        names = ["box", "box-b", "gone", "photos"]
        self.cluster.run(self.fs.versions.enable("gone"))
        for name in "box-b/", "gone/a", "photos/a", "Not_A_Bucket/a", "loose":
            self.store(name)
        self.cluster.run(self.fs.versions.delete("gone/a"))
        times = {name: self.cluster.run(self.fs.folders.info(name)).created_ms // 1000 for name in names}

        def listed(**page):
            answer = self.s3.list_buckets(**page)
            found = {each["Name"]: int(each["CreationDate"].timestamp()) for each in answer["Buckets"]}
            token = answer.get("ContinuationToken")
            return found | (listed(MaxBuckets=1, ContinuationToken=token) if token else {})

        self.assertEqual([listed(), listed(MaxBuckets=1)], [times, times])

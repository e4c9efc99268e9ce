"""Listings through S3 while the metadata ends each page early, and over the migration of its rows."""

import time
from urllib.parse import quote

from dfs.gateway.s3.documents import timestamp
from dfs.gateway.test.simulated import BOX, GatewayCase
from dfs.metaserver.tables import schema, transaction
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.cluster.inspection import store_of

KEYS = [f"{number}{end}" for number in range(5) for end in (" é&", "/x")]


class ShortPageTests(GatewayCase):
    settings = ClusterSettings(meta_nodes=1, page_time=0.0)

    def test_answers_are_whole(self):
        """An answer has as many keys as were asked for, or all, because many scripts read only the first one."""
        self.s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": "Enabled"})
        for key in KEYS:
            self.s3.put_object(**BOX, Key=key, Body=b"")
        for listing, entries in ((self.s3.list_objects_v2, "Contents"), (self.s3.list_object_versions, "Versions")):
            for limit in (7, 10, 1000):
                page = listing(**BOX, MaxKeys=limit)
                keys = [each["Key"] for each in page[entries]]
                self.assertEqual((keys, page["IsTruncated"]), (KEYS[:limit], limit < 10))
            page = listing(**BOX, Delimiter="/")
            self.assertEqual((len(page[entries]), len(page["CommonPrefixes"]), page["IsTruncated"]), (5, 5, False))
        page = self.s3.list_objects_v2(**BOX, EncodingType="url")
        self.assertEqual([each["Key"] for each in page["Contents"]], [*map(quote, KEYS)])

    def test_timestamp(self):
        """The time of a listed object is that of the calendar."""
        for second in (0, 59, 3599, 3600, 1_700_000_061):
            self.assertEqual(timestamp(second * 1000 + 999), time.strftime("%FT%T.000Z", time.gmtime(second)))


class MigrationTests(GatewayCase):
    def setUp(self):
        """The tables begin as an older release has left them: without copies, and without the mark."""
        self.older = [self.patch(schema, "COPIED", schema.COUNTED), self.patch(transaction, "copy_of", lambda _: b"")]
        super().setUp()

    def test_by_itself(self):
        """The leader gives all rows their copies, and the listing stays the same."""

        def copies():
            return {bool(row.copy) for _, row in schema.NAMES.page(store_of(self.cluster.leader().program), 100)}

        for key in KEYS:
            self.s3.put_object(**BOX, Key=key, Body=b"x")
        before = self.s3.list_objects_v2(**BOX)["Contents"]
        self.assertEqual(copies(), {False})
        for patch in self.older:
            patch.restore()
        self.cluster.world.clock.advance(11)
        self.assertEqual((copies(), self.s3.list_objects_v2(**BOX)["Contents"]), ({True}, before))

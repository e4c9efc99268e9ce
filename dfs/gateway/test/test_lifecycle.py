"""Lifecycle rules at work, on a simulated cluster."""

from dfs.gateway.test.simulated import BOX, GatewayCase
from dfs.simulation.cluster.cluster import ClusterSettings

HOUR = 3600


class LifecycleTests(GatewayCase):
    settings = ClusterSettings(meta_nodes=1, upload_ttl=1000 * HOUR)

    def test_old_files_and_uploads_go(self):
        """Each goes after its own number of days; what is younger, elsewhere or under a disabled rule stays."""
        s3, meta, end = self.s3, self.meta, self.meta.wall_offset + 49 * HOUR
        for key, hours in {"logs/49h": 49, "off/49h": 49, "other/49h": 49, "logs/47h": 47, "logs/23h": 23}.items():
            meta.wall_offset = end - hours * HOUR
            s3.put_object(**BOX, Key=key, Body=b"file")
            upload = s3.create_multipart_upload(**BOX, Key=key)["UploadId"]
            s3.upload_part(**BOX, Key=key, UploadId=upload, PartNumber=1, Body=b"part")
        meta.wall_offset = end
        ages = {"Expiration": {"Days": 2}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1}}
        rules = [
            {"Status": "Enabled", "Filter": {"Prefix": "logs/"}, **ages},
            {"Status": "Disabled", "Filter": {"Prefix": "off/"}, **ages},
        ]
        s3.put_bucket_lifecycle_configuration(**BOX, LifecycleConfiguration={"Rules": rules})
        self.cluster.world.clock.advance(30)
        files, uploads = s3.list_objects_v2(**BOX)["Contents"], s3.list_multipart_uploads(**BOX)["Uploads"]
        self.assertEqual([each["Key"] for each in files], ["logs/23h", "logs/47h", "off/49h", "other/49h"])
        self.assertEqual([each["Key"] for each in uploads], ["logs/23h", "off/49h", "other/49h"])

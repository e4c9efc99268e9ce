"""What S3's changes of an object do to the extended attributes that a mount has set."""

from dfs.gateway.test.simulated import BOX
from dfs.gateway.test.test_rights import RightsCase
from dfs.protocol.values import XATTRS, Properties

PACKED = "1.CAACdXNlci50YWcA_w=="


class AttributeTests(RightsCase):
    def test_copies_and_tags(self):
        """New metadata and new tags leave the attributes alone, since no S3 client could send them again."""
        self.do(self.fs.upload(b"x", "box/marked", properties=Properties().changed({XATTRS: PACKED, "old": "1"})))
        self.s3.put_object_tagging(**BOX, Key="marked", Tagging={"TagSet": [{"Key": "k", "Value": "v"}]})
        self.s3.copy_object(**BOX, Key="same", CopySource="box/marked")
        replace = {"MetadataDirective": "REPLACE", "Metadata": {"new": "2"}}
        for key in "other", "marked":
            self.s3.copy_object(**BOX, Key=key, CopySource="box/marked", **replace)
            self.assertEqual(self.s3.head_object(**BOX, Key=key)["Metadata"], {"new": "2"})
        for key in "same", "other", "marked":
            self.assertEqual(self.do(self.fs.stat(f"box/{key}")).properties.get(XATTRS), PACKED, key)

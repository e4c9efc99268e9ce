"""S3's public access block and ownership controls."""

import json

from dfs.client.iam.public import BLOCKS
from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.protocol.errors import Forbidden
from dfs.protocol.messages import Right, Rule

ANYONE = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/*"}
POLICY = {"Policy": json.dumps({"Version": "2012-10-17", "Statement": [ANYONE]})}


class BlockTests(GatewayCase):
    def setUp(self):
        super().setUp()
        self.s3.put_object(**BOX, Key="a", Body=b"text")

    def block(self, *names):
        given = {name: name in names for name in BLOCKS}
        self.s3.put_public_access_block(**BOX, PublicAccessBlockConfiguration=given)
        self.assertEqual(self.s3.get_public_access_block(**BOX)["PublicAccessBlockConfiguration"], given)

    def test_each_switch(self):
        """Two take stored rules out of force, and two refuse new ones."""
        for name, expected in {
            "": (200, 200, "", ""),
            "RestrictPublicBuckets": (403, 200, "", ""),
            "IgnorePublicAcls": (200, 403, "", ""),
            "BlockPublicPolicy": (200, 200, "AccessDenied", ""),
            "BlockPublicAcls": (200, 200, "", "AccessDenied"),
        }.items():
            self.s3.delete_public_access_block(**BOX)
            self.s3.put_bucket_policy(**BOX, **POLICY)
            self.s3.put_bucket_acl(**BOX, ACL="public-read")
            self.block(name)
            served = self.ask("GET", "/box/a").status, self.ask("GET", "/box").status
            acl = outcome(self.s3.put_bucket_acl, ACL="public-read-write")
            self.assertEqual((*served, outcome(self.s3.put_bucket_policy, **POLICY), acl), expected, name)

    def test_other_doors(self):
        """The cluster refuses a new rule of `dfs public`, and still ends one."""
        for prefix in "box/a", "box/b":
            self.cluster.run(self.fs.users.set_public(prefix, Right.READ))
        self.block("BlockPublicPolicy")
        self.cluster.run(self.fs.users.set_public("box/b", 0))
        for name in "BlockPublicPolicy", "RestrictPublicBuckets":
            self.block(name)
            self.assertRaises(Forbidden, self.cluster.run, self.fs.users.set_public("box/c", Right.READ))
        self.assertEqual(self.cluster.run(self.fs.users.public()), [])

    def test_rights(self):
        """Ending a block may make anything public, so it needs every right."""
        self.block(*BLOCKS)
        for rights in Right.ALL, Right.MANAGE | Right.LIST:
            s3 = self.boto(self.user(f"user{int(rights)}", Rule("box/", rights)))
            self.assertEqual(outcome(s3.delete_public_access_block), "AccessDenied")
        self.s3.delete_public_access_block(**BOX)
        self.assertEqual(outcome(self.s3.get_public_access_block), "NoSuchPublicAccessBlockConfiguration")

    def test_ownership(self):
        """With BucketOwnerEnforced the bucket has no public ACL."""
        enforced = {"OwnershipControls": {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}}
        self.s3.put_bucket_ownership_controls(**BOX, **enforced)
        self.assertLessEqual(enforced.items(), self.s3.get_bucket_ownership_controls(**BOX).items())
        self.assertEqual(outcome(self.s3.put_bucket_acl, ACL="public-read"), "AccessControlListNotSupported")
        self.s3.delete_bucket_ownership_controls(**BOX)
        self.assertEqual(outcome(self.s3.get_bucket_ownership_controls), "OwnershipControlsNotFoundError")
        self.s3.put_bucket_acl(**BOX, ACL="public-read")
        refusal = outcome(self.s3.put_bucket_ownership_controls, **enforced)
        self.assertEqual(refusal, "InvalidBucketAclWithObjectOwnership")

    def test_ownership_of_a_new_bucket(self):
        """CreateBucket sets it, or makes no bucket."""
        create = self.s3.create_bucket
        new = {"Bucket": "new", "ObjectOwnership": "BucketOwnerEnforced"}
        writer = self.boto(self.user("writer", Rule("new/", Right.WRITE | Right.LIST)))
        self.assertEqual(outcome(create, **new, ACL="public-read"), "InvalidBucketAclWithObjectOwnership")
        self.assertEqual(outcome(create, Bucket="new", ObjectOwnership="Mine"), "InvalidArgument")
        self.assertEqual(outcome(writer.create_bucket, **new), "AccessDenied")
        self.assertEqual(outcome(self.s3.head_bucket, Bucket="new"), "404")

        self.assertEqual([outcome(create, **new), outcome(create, **new), outcome(create, Bucket="new")], ["", "", ""])
        refusal = outcome(self.s3.put_bucket_acl, Bucket="new", ACL="public-read")
        self.assertEqual(refusal, "AccessControlListNotSupported")
        self.assertEqual(outcome(create, ObjectOwnership="ObjectWriter"), "BucketAlreadyOwnedByYou")

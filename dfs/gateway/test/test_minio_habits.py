"""What only MinIO's clients and scripts send is obeyed or refused, and never gets success without being done."""

import hmac
import re
import time
from base64 import b64encode
from email.utils import formatdate
from xml.etree.ElementTree import fromstring

import jwt
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from dfs.gateway.minio.metrics import PATH
from dfs.gateway.s3.api import SUBRESOURCES
from dfs.gateway.s3.auth import signature_v2
from dfs.gateway.test.simulated import BOX, URL, GatewayCase, outcome
from dfs.protocol.messages import Right, Rule


class ExtensionTests(GatewayCase):
    def setUp(self):
        super().setUp()
        self.s3.put_object(**BOX, Key="kept", Body=b"text", Metadata={"owner": "<shop>"}, Tagging="keep=yes&a%20b=c")
        self.s3.put_object(**BOX, Key="plain", Body=b"text")

    def send(self, method, path, headers=(), keys=None):
        return self.ask(method, path, b"", self.signed(method, path, headers, keys))

    def test_refused(self):
        """So is a header or a parameter of MinIO's that dfs has never heard of."""
        for method, path, headers in (
            ("DELETE", "/box/kept", {"x-minio-force-delete": "true"}),
            ("GET", "/box/kept", {"x-minio-extract": "true"}),
            ("GET", "/box/kept", {"x-minio-of-tomorrow": "1"}),
            ("GET", "/box/kept?x-minio-of-tomorrow=1", {}),
            ("GET", "/box/kept?lambdaArn=arn", {}),
        ):
            self.assertEqual(self.send(method, path, headers).status, 501, (path, headers))
        tar = {"Key": "tar", "Body": b"x", "Metadata": {"Snowball-Auto-Extract": "true"}}
        self.assertEqual(outcome(self.s3.put_object, **tar), "NotImplemented")
        self.assertEqual(self.send("DELETE", "/box", {"x-minio-force-delete": "true"}).status, 409)
        self.assertEqual([each["Key"] for each in self.s3.list_objects_v2(**BOX)["Contents"]], ["kept", "plain"])

    def test_listings_with_metadata(self):
        """Each kind of listing gives metadata and tags if it is asked to."""
        self.s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": "Enabled"})
        for query in "", "list-type=2&", "versions=&":
            page = fromstring(self.send("GET", f"/box?{query}metadata=true").content)
            self.assertEqual([each.text for each in page.findall(".//{*}UserTags")], ["a+b=c&keep=yes"])
            self.assertEqual([each.text for each in page.findall(".//{*}X-Amz-Meta-Owner")], ["<shop>"])
        self.assertNotIn(b"UserTags", self.send("GET", "/box?list-type=2").content)

    def test_metadata_that_may_not_be_read(self):
        """The listing fails, because a job would take the object for one without tags."""
        keys = self.user("lister", Rule("box/", Right.LIST))
        self.assertEqual(self.send("GET", "/box?metadata=true", keys=keys).status, 403)
        self.assertEqual(self.send("GET", "/box?metadata=true&prefix=plain", keys=keys).status, 200)

    def test_lifecycle_for_terraform(self):
        """Its provider waits until the answer has this header."""
        rules = {"Rules": [{"ID": "r", "Filter": {}, "Status": "Enabled", "Expiration": {"Days": 1}}]}
        size = "TransitionDefaultMinimumObjectSize"
        put = self.s3.put_bucket_lifecycle_configuration(**BOX, LifecycleConfiguration=rules)
        got = self.s3.get_bucket_lifecycle_configuration(**BOX)
        self.assertEqual({put[size], got[size]}, {"all_storage_classes_128K"})


class HandSignedTests(GatewayCase):
    def by_script(self, method, signed, sent="", body=b"", age=0, secret=""):
        """As the usual script with curl and openssl does."""
        date = formatdate(time.time() - age)
        digest = hmac.digest((secret or self.keys[1]).encode(), f"{method}\n\n\n{date}\n{signed}".encode(), "sha1")
        headers = {"Date": date, "Authorization": f"AWS {self.keys[0]}:{b64encode(digest).decode()}"}
        return self.ask(method, sent or signed, body, headers).status

    def test_version_2(self):
        """It stores a file, unless its secret or its time is wrong."""
        self.assertEqual(self.by_script("PUT", "/box/dump", body=b"text"), 200)
        self.assertEqual(self.get("dump"), b"text")
        refused = self.by_script("GET", "/box/dump", age=3600), self.by_script("GET", "/box/dump", secret="other")
        self.assertEqual(refused, (403, 403))

    def test_version_2_by_botocore(self):
        """Subresources, parts and x-amz- headers are signed as Amazon's clients do."""
        s3 = self.boto(self.keys, signature="s3")
        s3.put_object(**BOX, Key="a b/ü", Body=b"text", Metadata={"owner": "shop"})
        s3.put_object_tagging(**BOX, Key="a b/ü", Tagging={"TagSet": [{"Key": "k", "Value": "v"}]})
        upload = s3.create_multipart_upload(**BOX, Key="parts")["UploadId"]
        s3.upload_part(**BOX, Key="parts", UploadId=upload, PartNumber=1, Body=b"part")
        self.assertEqual([each["Key"] for each in s3.list_objects(**BOX, Prefix="a")["Contents"]], ["a b/ü"])

    def test_version_2_cannot_be_widened(self):
        """Whoever has seen a request cannot make it another operation, and it opens no admin call."""
        self.s3.put_object(**BOX, Key="secret", Body=b"text")
        for added in "?x-amz-copy-source=box/secret", "?tagging", "?legal-hold":
            self.assertEqual(self.by_script("PUT", "/box/dump", f"/box/dump{added}", b"x"), 403, added)
        self.assertEqual(self.by_script("GET", "/minio/admin/v3/info"), 403)

    def test_version_2_signs_each_subresource(self):
        """A new operation cannot be overlooked."""
        unsigned = {name for name in SUBRESOURCES if not re.fullmatch(signature_v2._SUBRESOURCE, name)}
        self.assertEqual(unsigned, {"", "list-type", "uploadId", "events"})

    def test_curl(self):
        """`curl --aws-sigv4 -T` signs an empty body, and sends no hash."""
        request = AWSRequest("PUT", f"{URL}/box/dump")
        SigV4Auth(Credentials(*self.keys), "s3", "us-east-1").add_auth(request)
        self.assertEqual(self.ask("PUT", "/box/dump", b"text", dict(request.headers)).status, 200)
        self.assertEqual(self.get("dump"), b"text")


class MetricsTests(GatewayCase):
    def scrape(self, secret="", **claims):
        claims = {"iss": "prometheus", "sub": self.keys[0], "exp": time.time() + 3600} | claims
        token = jwt.encode(claims, secret or self.keys[1], "HS512")
        return self.ask("GET", PATH, b"", {"Authorization": f"Bearer {token}"})

    def test_tokens(self):
        """Only a current token for Prometheus with the secret of its key opens the page."""
        self.assertIn(b"\nminio_cluster_drive_offline_total 0\n", self.scrape().content)
        wrong = {"secret": "x" * 64}, {"exp": 1}, {"exp": "never"}, {"iss": "other"}, {"sub": "nobody"}, {"sub": "ü"}
        self.assertEqual({self.scrape(**each).status for each in wrong} | {self.ask("GET", PATH).status}, {403})

    def test_malformed_token(self):
        """It is refused, and puts no warning of Python into the log."""
        self.assertEqual(self.ask("GET", PATH, b"", {"Authorization": "Bearer a.e30+.b/+"}).status, 403)
        self.assertEqual(self.flushWarnings(), [])

    def test_lost_disk_and_leader(self):
        """The usual alerts see both."""
        next(iter(self.cluster.chunks.values())).kill()
        self.cluster.world.run(15)
        self.assertIn(b"\nminio_cluster_drive_offline_total 1\n", self.scrape().content)
        self.cluster.leader().kill()
        self.cluster.world.run(2)
        self.assertIn(b"\nminio_cluster_health_status 0\n", self.scrape().content)

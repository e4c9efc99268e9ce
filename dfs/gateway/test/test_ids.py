"""What a client hands back survives a parser that guesses types."""

import contextlib
from base64 import urlsafe_b64decode
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway.s3 import ids, versions
from dfs.gateway.test.simulated import BOX, GatewayCase

FORMER_ID = "^[0-9a-f]{16}$"  # all that 0.6.0 reads
CENTURY_US = 100 * 366 * 86_400 * 10**6


def handed_back(text):
    """The text as a client returns it that reads numbers and truth values wherever it can, and has only doubles."""
    if text.lower() in ("true", "false"):
        return text.lower()
    for parse in (float, lambda text: float(int(text, 0))):
        with contextlib.suppress(ValueError):
            return f"{parse(text):.17g}"
    return text


class FormTests(SynchronousTestCase):
    def setUp(self):
        self.random = Random(1)

    def numerals(self, alphabet, length):
        return "".join(self.random.choices(alphabet, k=length))

    def test_upload_ids(self):
        """Also those whose hex digits are a decimal number, with or without an exponent."""
        for alphabet in ("0123456789", "00000123456789e", "0123456789abcdef") * 500:
            upload_id = int(self.numerals(alphabet, 16), 16)
            self.assertEqual(ids.parse_upload_id(handed_back(ids.show_upload_id(upload_id))), upload_id)
            self.assertEqual(ids.parse_upload_id(f"{upload_id:016x}"), upload_id)

    def test_tokens(self):
        """Also those of keys whose base64 is a number.  All others are as 0.6.0 reads them."""
        keys = ["0012", "true", "1e5", "a/b", "ключ"]
        while len(keys) < 2000:
            with contextlib.suppress(UnicodeDecodeError):
                keys.append(urlsafe_b64decode(self.numerals("00123456789beEox_-", self.random.choice((4, 8)))).decode())
        for key in keys:
            self.assertEqual(ids.parse_token(handed_back(ids.show_token(key))), key)
        for key in keys[:5]:
            self.assertEqual(urlsafe_b64decode(ids.show_token(key)).decode(), key)

    def test_version_ids(self):
        """Those of two centuries, and the null version's."""
        for version_id in (0, *(self.random.randrange(2 * CENTURY_US) >> shift for shift in list(range(50)) * 20)):
            self.assertEqual(versions.parse_id(handed_back(versions.show_id(version_id))), version_id)


class GatewayTests(GatewayCase):
    def begin_upload(self):
        return self.s3.create_multipart_upload(**BOX, Key="k")["UploadId"]

    def test_answers(self):
        """No id or marker of an answer changes on its way back."""
        self.s3.create_bucket(Bucket="007")
        self.s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": "Enabled"})
        texts = [self.s3.put_object(**BOX, Key=key)["VersionId"] for key in ("\u04ce5", "\u04ce6")]
        texts += [self.begin_upload(), self.begin_upload()]
        uploads = self.s3.list_multipart_uploads(**BOX, MaxUploads=1)
        texts += [uploads["NextUploadIdMarker"], uploads["Uploads"][0]["UploadId"]]
        texts.append(self.s3.list_object_versions(**BOX, MaxKeys=1)["NextVersionIdMarker"])
        texts.append(self.s3.list_buckets(MaxBuckets=1)["ContinuationToken"])
        token = self.s3.list_objects_v2(**BOX, MaxKeys=1)["NextContinuationToken"]
        self.assertEqual([each for each in (*texts, token) if handed_back(each) != each], [])
        self.assertEqual(self.s3.list_objects_v2(**BOX, ContinuationToken=token)["Contents"][0]["Key"], "\u04ce6")

    def test_former_id(self):
        """An upload that began before ids had a letter goes on under the id that its client has."""
        former = self.begin_upload().removeprefix("u")
        self.assertRegex(former, FORMER_ID)
        self.s3.upload_part(**BOX, Key="k", UploadId=former, PartNumber=1, Body=b"x")
        listed = self.s3.list_multipart_uploads(**BOX)["Uploads"][0]["UploadId"]
        for text in (former, listed):
            page = self.s3.list_parts(**BOX, Key="k", UploadId=text)
            self.assertEqual((page["UploadId"], len(page["Parts"])), (text, 1))

"""The answers of the source."""

import contextlib
from random import Random
from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.errors import BadRequest
from dfs.client.importing import settings
from dfs.client.importing.listing import BadAnswer, SourceVersion, TagsAndLock, parse_page, parse_xml
from dfs.protocol.values import Lock, LockMode
from dfs.test.marks import slow

PAGE = b"""<?xml version="1.0" encoding="UTF-8"?>
<ListVersionsResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><IsTruncated>true</IsTruncated>
<NextKeyMarker>a+%2B</NextKeyMarker><NextVersionIdMarker>v1</NextVersionIdMarker><EncodingType>url</EncodingType>
<Version><Key>a+%2B</Key><VersionId>v3</VersionId><LastModified>1970-01-01T00:00:01.001Z</LastModified><Size>1</Size>
<ETag>&#34;e&#34;</ETag><UserTags>k=v%20w&amp;e=</UserTags><Internal/><UserMetadata><X-Amz-Meta-A&b>x</X-Amz-Meta-A&b>
<x-amz-object-lock-mode>GOVERNANCE</x-amz-object-lock-mode><X-Amz-Object-Lock-Retain-Until-Date
>1970-01-01T00:00:09Z</X-Amz-Object-Lock-Retain-Until-Date></UserMetadata></Version>
<DeleteMarker><Key>a+%2B</Key><VersionId>v2</VersionId><LastModified>1970-01-01T00:00:01Z</LastModified></DeleteMarker>
<Version><Key>a+%2B</Key><LastModified>1970-01-01T00:00:01Z</LastModified><Size>0</Size></Version>
</ListVersionsResult>"""
SETTINGS = b"""<C><Status>Enabled</Status><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>
<Mode>COMPLIANCE</Mode><Days>3</Days></DefaultRetention></Rule><Rule><Status>Enabled</Status><Expiration><Days>3</Days>
</Expiration><Filter><And><Tag><Key>k</Key><Value>v</Value></Tag><ObjectSizeLessThan>9</ObjectSizeLessThan></And>
</Filter></Rule><CORSRule><AllowedOrigin>*</AllowedOrigin><MaxAgeSeconds>1</MaxAgeSeconds></CORSRule>
<TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></C>"""
SAMPLES = PAGE, SETTINGS, b'{"quota":1024,"size":0,"quotatype":"hard"}'
ASKING_DFS = {settings.SlashSetting, settings.NotificationSetting}


def read_as_anything(body):
    """Gives it to each reader.  Returns how many have taken it; any error but BadRequest is raised."""

    async def document(*_):
        return body

    service = SimpleNamespace(document=document, is_minio=True, allows_any_origin=True)
    bucket, taken = SimpleNamespace(name="b", service=service), 0
    with contextlib.suppress(BadRequest):
        taken += bool(parse_page(body))
    for kind in {settings.VersioningSetting, settings.LockSetting, *settings.OPTIONAL} - ASKING_DFS:
        with contextlib.suppress(BadRequest):
            try:
                kind(bucket, None, str).there().send(None)
            except StopIteration as end:
                taken += end.value is not None
    return taken


class ListingTests(SynchronousTestCase):
    def test_page(self):
        """Versions and markers keep their order, and a key of the metadata that is no XML does no harm."""
        mutable = TagsAndLock((("e", ""), ("k", "v w")), Lock(LockMode.GOVERNANCE, 9000))
        expected = (
            SourceVersion("a +", "v3", 1001, 1, "e", mutable),
            SourceVersion("a +", "v2", 1000, None, "", TagsAndLock()),
            SourceVersion("a +", "null", 1000, 0),
        )
        self.assertEqual((parse_page(PAGE).versions, parse_page(PAGE).after), (expected, ("a +", "v1")))

    def test_no_listing(self):
        """Another document never counts as an empty bucket."""
        other = b"<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>"
        for body in b"", b"<html/>", other, PAGE[:-5], PAGE.replace(b"NextKeyMarker", b"Other"):
            self.assertRaises(BadAnswer, parse_page, body)

    def test_entities(self):
        """They are refused in every encoding."""
        for encoding in "utf-8", "utf-16", "utf-16-le":
            self.assertRaises(BadAnswer, parse_xml, '<!DOCTYPE a [<!ENTITY b "c">]><a>&b;</a>'.encode(encoding))

    @slow
    def test_damaged(self):
        """A damaged answer is read or refused with a sentence."""
        draw, taken = Random(1), 0
        for _ in range(1500):
            body = bytearray(draw.choice(SAMPLES))
            at = draw.randrange(len(body))
            body[at : at + draw.randrange(3)] = draw.choice([b"", b"-", b"9" * 30, b"e999", b"\xff", "²".encode()])
            taken += read_as_anything(bytes(body))
        self.assertGreater(taken, 500)

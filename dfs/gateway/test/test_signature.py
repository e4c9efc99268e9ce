"""Signatures and ``aws-chunked``, held to the examples in the documentation of Amazon S3."""

import hmac
from functools import reduce
from hashlib import sha256
from urllib.parse import quote

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway.http import Request, parse_query
from dfs.gateway.s3.auth.signature import ChunkVerifier, Signature, read_signature, verify
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.s3.payload import ChunkDecoder
from dfs.gateway.test.links import presign

NOW = 1369353600
KEY = reduce(
    lambda key, part: hmac.digest(key, part, "sha256"),
    (b"AWS4wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", b"20130524", b"us-east-1", b"s3", b"aws4_request"),
)
SEED = "106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e"
BODY = (
    b"10000;chunk-signature=b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2\r\n%s\r\n"
    b"400;chunk-signature=1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7\r\n%s\r\n"
    b"0;chunk-signature=2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992\r\n"
    b"x-amz-checksum-crc32c:sOO8/Q==\r\n"
    b"x-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n\r\n"
) % (b"a" * 65536, b"a" * 1024)


def decode(*pieces):
    decoder = ChunkDecoder(ChunkVerifier(Signature("", "us-east-1", "20130524T000000Z", "", "", SEED), KEY))
    return b"".join(content for piece in pieces for content in decoder.feed(piece)), decoder.finish()


def follow(now=NOW, method="GET", path="/b/k", more="", external_url="https://outside/s3", **headers):
    """A link for a minute, as it comes out of a proxy."""
    query = presign("GET", "https://outside/s3", "b/k", "ID", KEY, NOW, 60).partition("?")[2] + more
    request = Request(method, path, query, path, parse_query(query), {"host": "inside", **headers}, None, None, None)
    verify(request, read_signature(request, now), KEY, external_url)


def outcome_of_get(method, signed, arrived, query):
    """Sign a link for ``method`` with the headers ``signed``, and verify a GET with the headers ``arrived``."""
    signed = {"host": "inside"} | signed
    signature = Signature("ID", "us-east-1", "20130524T000000Z", ";".join(sorted(signed)), "UNSIGNED-PAYLOAD")
    query = "&".join(sorted(filter(None, [query, f"X-Amz-SignedHeaders={quote(signature.signed_headers)}"])))
    digest = sha256(signature.canonical_request(method, "/b/k", query, signed)).hexdigest()
    request = Request("GET", "/b/k", query, "/b/k", parse_query(query), {"host": "inside"} | arrived, None, None, None)
    try:
        verify(request, evolve(signature, value=signature.sign(KEY, "", digest)), KEY)
    except S3Error as error:
        return f"{error.code}: {error}"
    return "served"


class SignatureTests(SynchronousTestCase):
    def test_link(self):
        """Ours has the signature of the published one."""
        url = presign(
            "GET", "https://examplebucket.s3.amazonaws.com", "test.txt", "AKIAIOSFODNN7EXAMPLE", KEY, NOW, 86400
        )
        self.assertEqual(url[-64:], "aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404")

    def test_link_is_good_for_one_thing(self):
        """Its holder can change neither time, method, object nor headers."""
        follow(now=NOW + 59)
        follow(host="outside")
        for code, change in [
            ("AccessDenied", {"now": NOW + 60}),
            ("AccessDenied", {"x-amz-copy-source": "b/other"}),
            ("RequestTimeTooSkewed", {"now": NOW - 901}),
            ("SignatureDoesNotMatch", {"method": "DELETE"}),
            ("SignatureDoesNotMatch", {"path": "/b/other"}),
            ("SignatureDoesNotMatch", {"path": "/s3/b/k", "host": "outside"}),
            ("SignatureDoesNotMatch", {"more": "&X-Amz-Expires=600"}),
            ("SignatureDoesNotMatch", {"external_url": ""}),
        ]:
            self.assertEqual(self.assertRaises(S3Error, follow, **change).code, code, change)

    def test_changes_on_the_way(self):
        """What means the same is served.  Any other refusal names the change, and only a doubt blames the secret."""
        length = {"content-length": "0"}
        identity = {"accept-encoding": "identity"}
        for method, signed, arrived, query, expected in (
            ("GET", {"expect": "100-continue"}, {}, "", "served"),
            ("GET", length, {}, "", "served"),
            ("GET", length | identity, {"accept-encoding": "gzip"}, "", "served"),
            ("GET", {"x-amz-acl": "private"}, {}, "x-amz-acl=private", "served"),
            ("GET", {"cache-control": "no-cache"}, {}, "Cache-Control=no-cache", "served"),
            ("HEAD", length, {}, "", "AccessDenied.*proxy_cache_convert_head"),
            ("GET", {"host": "outside"}, {"x-forwarded-host": "outside"}, "", "AccessDenied.*Host"),
            ("GET", {"range": "bytes=0-1"}, {}, "", "SignatureDoesNotMatch.*header range has not arrived"),
            ("GET", {"range": "bytes=0-1"}, {}, "range=bytes%3D0-1", "SignatureDoesNotMatch.*range"),
            ("GET", length, {"transfer-encoding": "chunked"}, "", "SignatureDoesNotMatch.*content-length"),
            ("GET", length, {"content-length": "5"}, "", "SignatureDoesNotMatch.*secret"),
            ("GET", {"x-amz-acl": "a"}, {"x-amz-acl": "b"}, "x-amz-acl=a", "SignatureDoesNotMatch.*secret"),
            ("PUT", {}, {}, "", "SignatureDoesNotMatch.*secret"),
        ):
            self.assertRegex(outcome_of_get(method, signed, arrived, query), expected, (method, signed, arrived))

    def test_chunks(self):
        """Wherever the network cuts the framing."""
        for cut in (*range(100), *range(65620, 65720), *range(len(BODY) - 220, len(BODY))):
            self.assertEqual(decode(BODY[:cut], BODY[cut:]), (b"a" * 66560, {"x-amz-checksum-crc32c": "sOO8/Q=="}))

    def test_changed_chunks(self):
        """Bytes or trailers that were changed, and chunks that are missing, are refused."""
        second, last = BODY.index(b"400;"), BODY.rindex(b"0;")
        changed = BODY.replace(b"aaaa", b"aaab", 1), BODY.replace(b"sOO8", b"sOO9")
        for body in (*changed, BODY[:last], BODY[second:], BODY[:second] + BODY[last:], b"plain\n" * 1000):
            self.assertRaises(S3Error, decode, body)

"""The work that an XML body causes is bounded, and only a sender with rights causes any."""

import tracemalloc

from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway.s3 import documents
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.test.test_rights import ANN, RightsCase
from dfs.protocol.messages import Right


def numbered(pattern, count):
    return b"".join(pattern % number for number in range(count))


class ParseTests(SynchronousTestCase):
    def test_limits(self):
        """Each costly shape is refused."""
        for limit, body in (
            ("a tag", b'<a xmlns="' + b"n" * 40_000 + b'"/>'),
            ("a tag", b"<a" + numbered(b' a%d=""', 10_000) + b"/>"),
            ("a tag", (b"<a" + numbered(b' a%d=""', 10_000) + b"/>").decode().encode("utf-16")),
            ("attributes", b"<a>" + (b"<b" + numbered(b' a%d=""', 1000) + b"/>") * 61 + b"</a>"),
            ("nested", b"<a>" * 33 + b"</a>" * 33),
            ("the name", b"<" + b"a" * 129 + b"/>"),
            ("DOCTYPE", b'<!DOCTYPE a [<!ENTITY b "c">]><a>&b;</a>'),
        ):
            self.assertIn(limit, str(self.assertRaises(S3Error, documents.parse, body)))

    def test_namespace_is_not_copied(self):
        """Memory follows the length of the body, not that of its namespace times the number of names."""
        body = b'<a xmlns="' + b"n" * 10_000 + b'">' + numbered(b"<e%d/>", 1000) + b"</a>"
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        self.assertEqual(len(documents.parse(body)), 1000)
        self.assertLess(tracemalloc.get_traced_memory()[1], 1 << 20)

    def test_ordinary(self):
        """Prefixes are dropped, and a text may span any number of pieces."""
        text = "ä&" * 20_000
        body = f'<s:a xmlns:s="urn:s"><s:b>{documents.escape(text)}</s:b><c/></s:a>'.encode()
        self.assertEqual([(each.tag, each.text) for each in documents.parse(body)], [("b", text), ("c", None)])


class RightsFirstTests(RightsCase):
    def test_reader(self):
        """A reader's body is refused for the lack of rights, so it was not found to be malformed first."""
        self.do(self.users.add("ann", "box/:read,list", s3_keys=ANN))
        self.do(self.users.set_public("box/", Right.READ))
        settings = "lifecycle cors tagging versioning notification website policy publicAccessBlock object-lock"
        requests = [("PUT", f"/box?{each}") for each in (*settings.split(), "ownershipControls")]
        for method, path in (*requests, ("POST", "/box?delete"), ("PUT", "/box/a?tagging"), ("PUT", "/new")):
            for headers in {}, self.signed(method, path, {}, ANN):
                self.assertEqual(self.ask(method, path, body=b"<", headers=headers).status, 403, path)

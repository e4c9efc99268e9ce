"""How extended attributes lie in a file's properties, and what is refused."""

import errno
import os

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.s3_formats.s3_metadata import META, ReservedKey, from_headers
from dfs.client.unix_properties import attributes_of
from dfs.mount.xattrs import MAX_BYTES, value_of, with_attribute, without_attribute
from dfs.protocol.values import XATTRS, Properties, for_other_bytes

TAGGED = with_attribute(Properties(), b"user.tag", b"\0\xff")


class AttributeTests(SynchronousTestCase):
    def test_stored_form(self):
        """What a release has stored stays readable."""
        self.assertEqual(TAGGED, Properties().changed({"dfs.xattrs": "1.CAACdXNlci50YWcA_w=="}))

    def test_any_bytes(self):
        """Names and values may hold any bytes, and outlast a change of the file's content."""
        given = {b"user.\xff": bytes(range(256)), b"user.empty": b"", b"user." + b"n" * 250: b"x"}
        properties = Properties()
        for name, value in given.items():
            properties = with_attribute(properties, name, value)
        self.assertEqual(attributes_of(for_other_bytes(properties)), given)
        for name in given:
            properties = without_attribute(properties, name)
        self.assertEqual(properties, Properties())

    def test_poses_as_no_property(self):
        """An attribute with the name of a property does not become that property."""
        properties = with_attribute(Properties(), b"user.dfs.link", b"/etc/passwd")
        self.assertEqual([each.key for each in properties.own], [XATTRS])

    def test_not_by_s3(self):
        """S3's metadata cannot set the attributes."""
        self.assertRaises(ReservedKey, from_headers, {META + XATTRS: TAGGED.get(XATTRS)})

    def test_refusals(self):
        """Each refusal has the errno that xattr(7) gives it."""
        largest = bytes(MAX_BYTES - len("user.a") - 3)
        full = with_attribute(Properties(), b"user.a", largest)
        crowded = Properties().changed({"note": "x" * 7000})
        for number, call, *arguments in (
            (errno.ENODATA, value_of, TAGGED, b"user.other"),
            (errno.ENODATA, without_attribute, TAGGED, b"user.other"),
            (errno.ENODATA, with_attribute, TAGGED, b"user.other", b"", os.XATTR_REPLACE),
            (errno.EEXIST, with_attribute, TAGGED, b"user.tag", b"", os.XATTR_CREATE),
            (errno.ENOTSUP, with_attribute, TAGGED, b"security.capability", b""),
            (errno.ENOTSUP, value_of, TAGGED, b"system.posix_acl_access"),
            (errno.EINVAL, with_attribute, TAGGED, b"user.", b""),
            (errno.ENOSPC, with_attribute, full, b"user.a", largest + b"x"),
            (errno.ENOSPC, with_attribute, full, b"user.b", b""),
            (errno.ENOSPC, with_attribute, TAGGED, b"user.b", bytes(1 << 16)),
            (errno.ENOSPC, with_attribute, crowded, b"user.a", bytes(1000)),
        ):
            self.assertEqual(self.assertRaises(OSError, call, *arguments).errno, number)

    def test_malformed(self):
        """A property that another client has made up gives no attributes, and above all none of another namespace."""
        for text in ("x", "1.A", "1.ä", "1.CAACdXNl", "2.CAACdXNlci50YWcA_w==", "1.CQAAdHJ1c3RlZC5h"):
            self.assertEqual(attributes_of(Properties().changed({XATTRS: text})), {})

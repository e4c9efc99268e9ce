"""Extended attributes, see xattr(7).  All of a file's lie in one of its properties, so they go wherever those go.

The key of that property is reserved, so S3 neither shows nor sets it.  No attribute becomes a key, so none can pose as
another property.  Only the namespace ``user.`` exists: the others grant rights, which the cluster would not enforce.

dfs.client.unix_properties has the format of the property, and reads it.
"""

import errno
import os
from base64 import urlsafe_b64encode

from dfs.client.errors import BadRequest
from dfs.client.s3_formats.s3_metadata import checked
from dfs.client.unix_properties import FORMAT, HEADER, NAMESPACE, attributes_of
from dfs.mount.inodes import refusal
from dfs.protocol.values import XATTRS, Properties

MAX_BYTES = 4096  # of all attributes of a file, with their headers; ext4 has about as much


def value_of(properties: Properties, name: bytes) -> bytes:
    """The value of one attribute.  Raises OSError as getxattr(2) does."""
    _check_name(name)
    value = attributes_of(properties).get(name)
    if value is None:
        raise refusal(errno.ENODATA)
    return value


def with_attribute(properties: Properties, name: bytes, value: bytes, flags: int = 0) -> Properties:
    """A copy of ``properties`` with this attribute set.  Raises OSError as setxattr(2) does."""
    _check_name(name)
    attributes = attributes_of(properties)
    if flags & os.XATTR_CREATE and name in attributes:
        raise refusal(errno.EEXIST)
    if flags & os.XATTR_REPLACE and name not in attributes:
        raise refusal(errno.ENODATA)

    attributes[name] = value
    if sum(HEADER.size + len(each) + len(attributes[each]) for each in attributes) > MAX_BYTES:
        raise refusal(errno.ENOSPC)
    try:
        return checked(_with_all(properties, attributes))
    except BadRequest:  # its other properties have taken the space
        raise refusal(errno.ENOSPC) from None


def without_attribute(properties: Properties, name: bytes) -> Properties:
    """A copy of ``properties`` without this attribute.  Raises OSError as removexattr(2) does."""
    _check_name(name)
    attributes = attributes_of(properties)
    if attributes.pop(name, None) is None:
        raise refusal(errno.ENODATA)
    return _with_all(properties, attributes)


def _check_name(name: bytes) -> None:
    if not name.startswith(NAMESPACE):
        raise refusal(errno.ENOTSUP)
    if name == NAMESPACE:
        raise refusal(errno.EINVAL)


def _with_all(properties: Properties, attributes: dict[bytes, bytes]) -> Properties:
    packed = b"".join(HEADER.pack(len(name), len(value)) + name + value for name, value in sorted(attributes.items()))
    return properties.changed({XATTRS: FORMAT + urlsafe_b64encode(packed).decode() if packed else None})

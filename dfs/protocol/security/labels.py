"""Binds a file's label to the grant to write it, so that no client writes another file's name into a replica.

A grant to put carries in ``evidence`` the first 8 bytes of the SHA-256 of the encoded label, as metadata knows the
file.  The label itself travels with the put and is compared with them.  0 stands for none: metadata of before labels
signs that, and a client that sees it puts without a label.  A put without a label is taken whatever the grant says: so
writes a client of before labels, and what it writes cannot be named by a rebuild.
"""

import hashlib

from dfs.codec.compile import Codec
from dfs.protocol.errors import Forbidden
from dfs.protocol.values import Grant, Label

_CODEC = Codec(Label)


def label_evidence(label: Label) -> int:
    """The hash of a file's label that a grant to put carries as its ``evidence``: a u64 above 0."""
    return int.from_bytes(hashlib.sha256(_CODEC.encode(label)).digest()[:8], "big") or 1


def check_label(grant: Grant, label: Label) -> None:
    """Check that a grant, whose MAC was checked before, is for a file with just this label.  Raises Forbidden."""
    if grant.evidence != label_evidence(label):
        raise Forbidden("the label and the grant are for different files")

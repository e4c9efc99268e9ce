"""Gives restored local files and folders their owners and extended attributes, and makes links.

Not every file system has these, and only root may give a file away.  The bytes matter more, so what is refused is only
noted, for one warning at the end.  No call follows a link.
"""

import errno
import os
from contextlib import suppress

from dfs.client.download.download import partial_path
from dfs.client.unix_properties import OWNER, attributes_of, pair
from dfs.protocol.values import LINK, Properties

_NO_LINKS = (errno.EPERM, errno.ENOSYS, errno.EOPNOTSUPP)  # the answers of FAT, exFAT and SMB

_OTHER_DISK = "restore to a file system that has them, such as ext4"
_OWNERS = "some files did not get their former owners", "to keep owners, restore as root"
_ATTRIBUTES = "some files did not get their former extended attributes", _OTHER_DISK
_LINKS = "symbolic links came back as text, because the file system has none", _OTHER_DISK


def link_in(properties: Properties) -> str:
    """The target of a link, or "" for a file.  Any client may have written one that no link can have."""
    link = properties.get(LINK)
    return "" if "\0" in link else link


def has_unix_properties(properties: Properties) -> bool:
    return bool(pair(properties.get(OWNER)) or attributes_of(properties))


class LocalProperties:
    """Its calls block.

    :ivar refusals: a message and a hint for each kind of property that was refused.
    """

    def __init__(self) -> None:
        self.refusals: set[tuple[str, str]] = set()

    def give(self, path: str, properties: Properties) -> None:
        """Set the extended attributes and the owner.  The path must still be writable."""
        try:
            for name, value in attributes_of(properties).items():
                os.setxattr(path, name, value, follow_symlinks=False)
        except OSError:
            self.refusals.add(_ATTRIBUTES)
        self._give_owner(path, properties)

    def make_link(self, path: str, properties: Properties) -> bool:
        """Make or replace a link.  Returns False if the file system has none.  Raises OSError."""
        partial = partial_path(path, 0)
        with suppress(FileNotFoundError):  # a killed restore may have left it
            os.unlink(partial)
        try:
            os.symlink(link_in(properties), partial)
        except OSError as error:
            if error.errno not in _NO_LINKS:
                raise
            self.refusals.add(_LINKS)
            return False

        self._give_owner(partial, properties)
        with suppress(OSError):  # some file systems let nobody set the time
            os.utime(partial, ns=(properties.modified_ns,) * 2, follow_symlinks=False)
        try:
            os.replace(partial, path)
        except OSError:
            os.unlink(partial)
            raise
        return True

    def _give_owner(self, path: str, properties: Properties) -> None:
        if owner := pair(properties.get(OWNER)):
            try:
                os.lchown(path, *owner)
            except OSError:
                self.refusals.add(_OWNERS)

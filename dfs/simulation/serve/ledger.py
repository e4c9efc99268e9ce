"""What was acknowledged, and what must follow from that when drives are copied, put back and lent.

The ledger knows neither runs nor epochs.  Each change leaves a word of its own in the metadata, so a drive holds a
change if that word is in one of its folders.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterator, Mapping

from attrs import define, field

from dfs.protocol.values import LOST

RENAMED = ".renamed"

Found = Mapping[str, bytes | Exception]
"""Every listed name, with what reading it gave."""


@define
class StoredFile:
    """:ivar file_id: 0 unless its upload was acknowledged.  The same holds for ``is_renamed`` and ``is_deleted``."""

    content: bytes
    file_id: int = 0
    is_renamed: bool = False
    is_deleted: bool = False
    may_be_deleted: bool = False


@define
class Ledger:
    """:ivar files: by the name of their upload.
    :ivar is_whole: nobody has typed `--recover` or served a drive that was put back, so no change may be missing.
    :ivar has_all_bytes: no drive was put back.
    :ivar unsettled: changes after which a machine failed within a moment, so that no member may know them committed.
    :ivar given_up: changes that were on the drives when the owner chose a state.
    """

    files: dict[str, StoredFile] = field(factory=dict)
    is_whole: bool = True
    has_all_bytes: bool = True
    unsettled: set[str] = field(factory=set)
    given_up: set[str] = field(factory=set)

    def changes(self) -> list[str]:
        """The words of the uploads and renames that were acknowledged, and that no delete has followed."""
        kept = {name: file for name, file in self.files.items() if file.file_id and not file.may_be_deleted}
        return [*kept, *(name + RENAMED for name, file in kept.items() if file.is_renamed)]

    def missing(self, names: Collection[str]) -> list[str]:
        """The changes that a listing lacks."""
        return [word for word in self.changes() if not any(word in name for name in names)]

    def silently_missing(self, names: Collection[str], held: Container[str]) -> list[str]:
        """Those of them that the drives hold, and that the owner has not chosen against."""
        return [word for word in self.missing(names) if word in held and word not in self.given_up | self.unsettled]

    def violations(self, found: Found, on_disk: Container[bytes]) -> Iterator[str]:
        """Of a cluster at rest, with no fork open.

        :param on_disk: the contents of which a whole copy lies on the drives.
        """
        for name, content in found.items():
            file = next((file for own, file in self.files.items() if own in name), None)
            if file is None:
                yield from [] if name.startswith(LOST) else [f"{name} is listed, but nobody has stored it"]
            elif file.is_deleted and self.is_whole:
                yield f"{name} is back after it was deleted"
            elif not isinstance(content, Exception):
                yield from [] if content == file.content else [f"{name} has other bytes than were stored"]
            elif (self.has_all_bytes or file.content in on_disk) and not file.may_be_deleted:
                yield f"{name} cannot be read: {content}"
        for word in self.missing(found):
            is_upload = word in self.files
            if self.is_whole or (is_upload and (self.has_all_bytes or self.files[word].content in on_disk)):
                yield f"{word} is lost"
        ids = [file.file_id for file in self.files.values() if file.file_id]
        if len(set(ids)) < len(ids):
            yield "a file id was issued twice"

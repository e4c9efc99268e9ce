"""The record that a folder keeps of its import.  It is one of the folder's properties, so any machine can continue."""

import re
from collections.abc import Mapping

from attrs import Factory, frozen

from dfs.client.base import BaseClient
from dfs.protocol.messages import Versioning
from dfs.protocol.messages.imports import IMPORT_KEY, MOVED_KEY
from dfs.protocol.values import Properties

MOVING = "moving"
MIXED = "mixed"
"""MOVING and MIXED are written like the hash of a setting, so that 0.5.0 can read the record."""


@frozen
class ImportRecord:
    """The state of the import into one folder: its source, its settings, and whether it was moved.

    :ivar import_id: the imported versions have it in their Provenance.
    :ivar made_ms: when the bucket was made at the source, or 0.  Unlike an address, that does not change.
    :ivar settings: by name, a hash of each setting as it was last imported.
    :ivar moved: the source's versioning before the latest move, and None until a move begins.  That it is set stays
        for good, because dfs then has files that no source has.  Its value counts only while ``moving``.
    :ivar moving: identifies the source bucket whose move has begun and not ended, or is "".
    :ivar is_mixed: the folder has files that were moved from another bucket than the present source.
    """

    import_id: int
    made_ms: int
    settings: Mapping[str, str] = Factory(dict)
    moved: Versioning | None = None
    moving: str = ""
    is_mixed: bool = False

    @classmethod
    def of(cls, properties: Properties | None) -> ImportRecord | None:
        text = properties.get(MOVED_KEY) or properties.get(IMPORT_KEY) if properties else ""
        if not (found := re.fullmatch(r"1 ([0-9a-f]{16}) ([0-9]{1,19})((?: \w+=\w+)*)(?: moved (\w+))?", text)):
            return None
        settings = dict(re.findall(r"(\w+)=(\w+)", found[3]))
        moving = settings.pop(MOVING, "")
        is_mixed = bool(settings.pop(MIXED, ""))
        moved = Versioning.__members__.get(found[4] or "")
        return cls(int(found[1], 16), int(found[2]), settings, moved, moving, is_mixed)

    def __str__(self) -> str:
        values = {**self.settings, MOVING: self.moving, MIXED: "yes" if self.is_mixed else ""}
        hashes = (f" {name}={digest}" for name, digest in sorted(values.items()) if digest)
        moved = "" if self.moved is None else f" moved {self.moved.name}"
        return f"1 {self.import_id:016x} {self.made_ms}{''.join(hashes)}{moved}"

    @property
    def mark(self) -> tuple[Versioning | None, str]:
        """The fields of the record that are about moves.  They change when a move begins or ends."""
        return self.moved, self.moving

    async def store(self, client: BaseClient, folder: str, last_read: ImportRecord) -> ImportRecord:
        """
        Save this record in the folder's properties.  Returns the folder's record, which is another one if a second
        import has begun, or if a move has begun or ended, since ``last_read``.
        """
        former = (await client.folders.info(folder)).settings.properties or Properties()
        if (there := ImportRecord.of(former)) and (there == self or there.import_id != self.import_id):
            return there
        if there and there.mark not in (last_read.mark, self.mark):
            return there
        values = {IMPORT_KEY: None, IMPORT_KEY if self.moved is None else MOVED_KEY: str(self)}
        await client.folders.set_properties(folder, former.changed(values), former)
        return self

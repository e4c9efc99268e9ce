"""What a folder remembers of its import.  It is one of the folder's properties, so any machine can continue."""

from __future__ import annotations

import re
from collections.abc import Mapping

from attrs import Factory, frozen

from dfs.client.base import BaseClient
from dfs.protocol.values import Properties

KEY = "dfs.import"


@frozen
class ImportRecord:
    """:ivar import_id: the imported versions have it in their Provenance.
    :ivar made_ms: when the bucket was made at the source, or 0.  Unlike an address, that does not change.
    :ivar settings: by name, a hash of each setting as it was last imported.
    """

    import_id: int
    made_ms: int
    settings: Mapping[str, str] = Factory(dict)

    @classmethod
    def of(cls, properties: Properties | None) -> ImportRecord | None:
        found = re.fullmatch(
            r"1 ([0-9a-f]{16}) ([0-9]{1,19})((?: \w+=\w+)*)", properties.get(KEY) if properties else ""
        )
        return cls(int(found[1], 16), int(found[2]), dict(re.findall(r"(\w+)=(\w+)", found[3]))) if found else None

    def __str__(self) -> str:
        hashes = (f" {name}={digest}" for name, digest in sorted(self.settings.items()))
        return f"1 {self.import_id:016x} {self.made_ms}{''.join(hashes)}"

    async def store(self, client: BaseClient, folder: str) -> ImportRecord:
        """
        Save this record in the folder's properties.  Returns the folder's record, which is another one if a second
        import has begun at the same time.
        """
        former = (await client.folders.info(folder)).settings.properties or Properties()
        if (there := ImportRecord.of(former)) and (there == self or there.import_id != self.import_id):
            return there
        await client.folders.set_properties(folder, former.changed({KEY: str(self)}), former)
        return self

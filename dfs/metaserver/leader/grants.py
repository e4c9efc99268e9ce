"""Grants: signed permissions that chunk servers check before each write, copy and deletion."""

from collections.abc import Callable

from attrs import evolve

from dfs.metaserver.tables.records import UploadRecord
from dfs.protocol.messages import (
    CreateUpload,
    GrantedUpload,
    NewUpload,
    Placement,
    Removal,
    ReserveUploads,
    UploadOutcome,
    UploadsGranted,
)
from dfs.protocol.security.keys import NOWHERE, KeyRing, Spread
from dfs.protocol.security.labels import label_evidence
from dfs.protocol.values import FileId, Generation, Grant, GrantKind, Label, label_name, label_note

VALID_MS = 3_600_000


def note_for(upload: NewUpload | CreateUpload | UploadRecord) -> str:
    """The part of a file's properties that goes into the labels of its replicas.  It is "" for a part of a multipart
    upload.
    """
    return "" if upload.part else label_note(upload.name, upload.properties)


class Grants:
    """
    Signs the grants that the leader hands out.

    :param now_ms: cluster time, in which grants expire.
    """

    def __init__(self, keys: KeyRing, now_ms: Callable[[], int]) -> None:
        self._keys = keys
        self._now_ms = now_ms

    def sign(
        self,
        kind: GrantKind,
        file_id: int,
        index: int,
        generation: int,
        evidence: int = 0,
        spread: Spread = NOWHERE,
    ) -> Grant:
        """Sign a grant for one operation on a chunk.  It is valid for an hour of cluster time."""
        expires_ms = self._now_ms() + VALID_MS
        return self._keys.sign(kind, FileId(file_id), index, Generation(generation), expires_ms, evidence, spread)

    def removal(self, removal: Removal) -> Removal:
        """Sign an order to remove a replica.  It is valid for an hour of cluster time."""
        return self._keys.sign_removal(evolve(removal, expires_ms=self._now_ms() + VALID_MS))

    def placements(
        self, file_id: int, label: Label, note: str, placements: tuple[Placement, ...]
    ) -> tuple[Placement, ...]:
        """Add a signed grant to write to each placement that has targets.  The grants hold only for replicas with this
        label.
        """
        evidence = label_evidence(evolve(label, name=note + label.name))

        def signed(each: Placement) -> Placement:
            spread = Spread(each.targets, each.quorum)
            kind = GrantKind.PUT
            index = each.index
            if each.scheme is not None:
                kind = GrantKind.SHARDS
                index = each.scheme.indexes(index)[0]
            return evolve(each, grant=self.sign(kind, file_id, index, each.generation, evidence, spread), note=note)

        return tuple(signed(each) if each.targets else each for each in placements)

    def uploads(self, request: ReserveUploads, granted: UploadsGranted, valid_ms: int = VALID_MS) -> UploadsGranted:
        """A copy of ``granted`` with a signed grant to write each chunk of the batch."""
        expires_ms = self._now_ms() + min(valid_ms, VALID_MS)
        spread = Spread(granted.targets, granted.quorum)
        kind, index = (GrantKind.SHARDS, granted.scheme.indexes(0)[0]) if granted.scheme else (GrantKind.PUT, 0)

        def signed(part: NewUpload, upload: GrantedUpload) -> GrantedUpload:
            if not upload.generation:
                return upload
            note = note_for(part)
            name = part.name if part.part is None else label_name(part.name, part.part)
            evidence = label_evidence(Label(note + name, part.size, request.chunk_size, request.replication))
            grant = self._keys.sign(kind, upload.file_id, index, upload.generation, expires_ms, evidence, spread)
            return GrantedUpload(upload.file_id, upload.generation, grant.mac, note)

        outcomes = tuple(
            UploadOutcome(signed(part, outcome.granted), None) if outcome.granted is not None else outcome
            for part, outcome in zip(request.uploads, granted.outcomes, strict=True)
        )
        return UploadsGranted(granted.lease_ms, granted.targets, granted.quorum, expires_ms, outcomes, granted.scheme)

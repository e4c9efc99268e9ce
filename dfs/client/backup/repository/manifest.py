"""The manifest of a snapshot: whose it is, which moment it shows, and what it holds besides the files.

It is stored as three files of the snapshot, which restic shows in ``/.dfs-backup``:

manifest.json  the values below
users.age      the users, sealed for the backup key
awaited        the fingerprints of the files for which the holds wait, in the order of the buckets and their holds

Only the first changes with each round.  The others are stored once for as long as they stay the same.
"""

import json
from base64 import b64encode
from collections.abc import Mapping
from io import BytesIO
from typing import Any

from attrs import Factory, asdict, evolve, frozen

from dfs.client.backup.repository.errors import Damaged
from dfs.client.backup.repository.nodes import OWN_FOLDER
from dfs.client.backup.repository.packs import BlobType
from dfs.client.backup.repository.trees import BlobReader, TreeReader
from dfs.client.backup.target.catalog import Catalog
from dfs.client.backup.target.state import State
from dfs.protocol.messages.mirrors import ALL_BUCKETS
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import IThreads

FORMAT = 1
MANIFEST = "manifest.json"
USERS = "users.age"
AWAITED = "awaited"
FILE_NAMES = (AWAITED, MANIFEST, USERS)

FINGERPRINT_LENGTH = 8


@frozen
class Hold:
    """Keeps the state of a bucket from before a loss, until the owner confirms the loss or the files are back.

    :ivar snapshots: the numbers of the snapshots that stay.
    :ivar time_ms: the time of the first of them.  A restore with that ``--at`` brings the files back.
    :ivar stamp: of the round that found the loss.  A confirmation up to this stamp ends the hold.
    :ivar awaited: a fingerprint of the content of each file that is still gone.
    """

    snapshots: tuple[int, ...]
    time_ms: int
    stamp: int
    awaited: bytes

    @property
    def files(self) -> int:
        return len(self.awaited) // FINGERPRINT_LENGTH


@frozen
class SavedBucket:
    """What a snapshot says of one bucket.  In a partial snapshot, the files may be newer than this.

    :ivar stamp: the files are exactly those of this stamp, and the feed tells what has changed since.  With 0, the next
        round compares all files.
    :ivar time_ms: the wall time of the bucket's last finished round, or 0.  Manifest.time_of may know a later one.
    :ivar files, size: without the markers of folders.
    :ivar settings: as exact_settings.document_of gives them.  Empty if the bucket is gone.
    :ivar unread: the first names that the cluster could not read, of ``unread_count``.  They keep their former files.
    :ivar recent: what the bucket has lost lately, as mass_loss.encode gives it.
    """

    stamp: int = 0
    time_ms: int = 0
    files: int = 0
    size: int = 0
    settings: dict[str, Any] = Factory(dict)
    unread: tuple[str, ...] = ()
    unread_count: int = 0
    holds: tuple[Hold, ...] = ()
    recent: str = ""

    @property
    def held_files(self) -> int:
        return sum(hold.files for hold in self.holds)


@frozen
class Manifest:
    """The manifest of one snapshot.  ``cluster``, ``name`` and ``added`` identify the mirror that wrote it.

    :ivar stamp, time_ms: the moment of the last whole snapshot, or 0.  In a whole snapshot that is its own.
    :ivar begun_ms: the wall time of the moment that the round has read, also in a partial snapshot.  No file is newer.
    :ivar source: a position of the cluster's lineage that covers all files, as in State.
    :ivar keep: seconds for which snapshots are kept.
    :ivar catalog: the users and the cluster's flags.  Its ``buckets`` are those that exist in the snapshot, and its
        ``lagging`` ones those that are left out.
    :ivar buckets: by folder.  A bucket that is gone stays here while it has a hold.
    :ivar growth: the files whose changes have added the most lately, with those bytes.
    """

    cluster: str
    name: str
    added: int
    stamp: int = 0
    time_ms: int = 0
    begun_ms: int = 0
    source: str = ""
    keep: int = 0
    catalog: Catalog = Catalog(lagging={})
    buckets: dict[str, SavedBucket] = Factory(dict)
    growth: dict[str, int] = Factory(dict)

    @property
    def owner(self) -> str:
        """The mirror, as ``former_owner`` of a stored target names it."""
        return f"{self.cluster} {self.name}"

    @property
    def held_snapshots(self) -> tuple[int, ...]:
        holds = (hold for bucket in self.buckets.values() for hold in bucket.holds)
        return tuple(sorted({number for hold in holds for number in hold.snapshots}))

    def is_by_same_mirror(self, other: Manifest) -> bool:
        """Whether the stamps of both can be compared."""
        return (self.owner, self.added) == (other.owner, other.added)

    def newest_ms_of(self, folder: str) -> int:
        """A time after which no file of a bucket has changed."""
        return (self.catalog.lagging or {}).get(folder, self.begun_ms)

    def time_of(self, folder: str) -> int:
        """A time before which the snapshot has every change of a bucket, or 0."""
        return (self.catalog.lagging or {}).get(folder, self.time_ms)

    def top_state(self) -> State:
        """The state that a mirror of all buckets would have at the top of its target."""
        state = State(self.cluster, ALL_BUCKETS, self.name, self.added, 0, self.stamp, self.time_ms)
        return evolve(state, settings=self.catalog.document(), source=self.source)

    def state_of(self, folder: str) -> State:
        """The state that a mirror would have in the copy of a bucket.  It has no census."""
        bucket = self.buckets[folder]
        state = State(self.cluster, folder, self.name, self.added, 0, self.stamp, self.time_of(folder))
        owed = {name.removeprefix(folder): 0 for name in bucket.unread}
        return evolve(state, files=bucket.files, settings=bucket.settings, owed=owed, source=self.source)


def encode(manifest: Manifest) -> dict[str, bytes]:
    """The contents of the FILE_NAMES."""
    document = asdict(manifest) | {"format": FORMAT, "catalog": evolve(manifest.catalog, users="").document()}
    awaited = BytesIO()
    for bucket in document["buckets"].values():
        for hold in bucket["holds"]:
            hold["awaited"] = awaited.write(hold["awaited"])
    text = json.dumps(document, indent=1)
    return {AWAITED: awaited.getvalue(), MANIFEST: text.encode(), USERS: manifest.catalog.sealed_users}


def decode(files: Mapping[str, bytes]) -> Manifest:
    """Parse the contents of the FILE_NAMES, which the repository has authenticated.  Raises CommandFailed."""
    document = json.loads(files[MANIFEST])
    if document.pop("format") > FORMAT:
        raise CommandFailed("the backup was written by a newer dfs", "upgrade dfs on this machine")
    awaited = BytesIO(files[AWAITED])

    def hold(saved: dict[str, Any]) -> Hold:
        return Hold(tuple(saved["snapshots"]), saved["time_ms"], saved["stamp"], awaited.read(saved["awaited"]))

    def bucket(saved: dict[str, Any]) -> SavedBucket:
        return SavedBucket(**saved | {"unread": tuple(saved["unread"]), "holds": tuple(map(hold, saved["holds"]))})

    catalog = Catalog(**document["catalog"] | {"users": b64encode(files[USERS]).decode()})
    buckets = {folder: bucket(saved) for folder, saved in document["buckets"].items()}
    return Manifest(**document | {"catalog": catalog, "buckets": buckets})


async def load_manifest(blobs: BlobReader, threads: IThreads, root: bytes) -> Manifest:
    """Read the manifest of the snapshot with this tree.  Raises Damaged, and CommandFailed."""
    tree = TreeReader(blobs, threads, root)
    files = {}
    for name in FILE_NAMES:
        if (file := await tree.look_up(OWN_FOLDER + name)) is None:
            raise Damaged(f"a snapshot of the backup lacks its {name}")
        files[name] = b"".join([await blobs.read(BlobType.DATA, blob) for blob in file.content])
    manifest: Manifest = await threads.run(decode, files)
    return manifest

"""The journal of a chaos client: one JSON line for each operation, with its answer."""

import enum
import json
from collections.abc import Iterable
from pathlib import Path

from attrs import asdict, field, frozen

from dfs.simulation.history.files import Outcome

FILES = "files"
"""The folder of the Python API."""
BUCKET = "vault"
"""The bucket with versions, locks, snapshots and the mirror."""
COPY = "copy"
"""The mirror's folder in the second cluster."""
READ_BACK = "read-back"
"""The client that reads everything after the last fault."""


class Act(enum.Enum):
    """The kind of an operation.  The first three use the Python API on ``FILES``, and the others work on ``BUCKET``."""

    UPLOAD = "upload"
    READ = "read"
    DELETE = "delete"
    PUT = "put"
    PUT_LOCKED = "put with a lock"
    PUT_PARTS = "put in parts"
    PUT_DAMAGED = "put with a wrong checksum"
    MARK = "delete marker"
    ERASE = "erase a version"
    GET = "get"
    GET_VERSION = "get a version"
    GET_ALL = "get all versions"
    SNAPSHOT = "snapshot"
    GET_PAST = "get from a snapshot"
    GET_COPY = "get from the mirror"


@frozen
class Entry:
    """One operation.  Times are of the monotonic clock, which all processes share.

    :ivar subject: the SHA-256 of the content that was sent or whose version is meant, or the label of a snapshot.
    :ivar answer: the SHA-256 of what was read, the version id of a put, or the error.
    """

    client: str
    act: Act = field(converter=Act)
    name: str
    subject: str
    outcome: Outcome = field(converter=Outcome)
    answer: str
    began: float
    ended: float

    def line(self) -> str:
        return json.dumps(asdict(self) | {"act": self.act.value, "outcome": self.outcome.value}) + "\n"


def all_versions(digests: Iterable[str], markers: int) -> str:
    """Format the answer of ``GET_ALL``: the digests of all versions, oldest first, and the number of delete markers."""
    return " ".join([*digests, f"and {markers} markers"])


def read_journals(folder: Path) -> list[Entry]:
    """Read the entries of all journals in a folder.  A last line that was cut short is left out."""
    lines = [line for path in sorted(folder.glob("*.jsonl")) for line in path.read_text().splitlines(keepends=True)]
    return [Entry(**json.loads(line)) for line in lines if line.endswith("\n")]

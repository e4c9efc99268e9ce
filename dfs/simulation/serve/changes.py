"""The changes that clients made under simulated `dfs serve`, and whether a served state shows them."""

import enum
from collections.abc import Mapping

from attrs import define, frozen

RENAMED = ".renamed"


@define(eq=False)
class StoredFile:
    """A file whose upload was begun.

    :ivar file_id: 0 unless its upload was acknowledged.  ``is_renamed`` and ``is_deleted`` also mean acknowledged.
    :ivar chunks: how many it has.
    :ivar kept_until: when its time in the trash is over at the earliest.  None unless a delete was tried.
    :ivar is_deleted_in_fork: the leader that took the delete had an open fork, which has not ended yet.
    """

    name: str
    content: bytes
    file_id: int = 0
    chunks: int = 1
    is_renamed: bool = False
    is_deleted: bool = False
    kept_until: float | None = None
    is_deleted_in_fork: bool = False

    @property
    def may_be_deleted(self) -> bool:
        return self.kept_until is not None


class Kind(enum.Enum):
    UPLOAD = "upload"
    RENAME = "rename"
    DELETE = "delete"
    NEW_KEY = "key"
    REVOCATION = "revocation"


AUDITED_AS = {
    Kind.UPLOAD: "s3:PutObject",
    Kind.RENAME: "RenameFile",
    Kind.DELETE: "s3:DeleteObject",
    Kind.NEW_KEY: "AddKey",
    Kind.REVOCATION: "RevokeKeys",
}
"""The action or request of each kind's line in the audit log."""


@frozen
class ServedState:
    """The state of the cluster as one client sees it: its file names, its users' keys and its recovery epoch.

    :ivar has_key: for each user, whether a key of that user works.
    :ivar epoch: of the leader's term.  It changes with each recovery.
    :ivar leader: the name of that member.
    """

    names: tuple[str, ...]
    has_key: Mapping[str, bool]
    epoch: int
    leader: str = ""

    def lists(self, name: str) -> bool:
        """Whether a file of this name is listed, also as a part of a name in lost+found."""
        return any(name in listed for listed in self.names)


@frozen(eq=False)
class Change:
    """A change that was acknowledged.

    :ivar subject: the name of the file's upload, or that of the user.
    :ivar operation: the client's session and sequence number.  These bytes are in the change's log entry, and in the
        tables of each member that has applied it, and nowhere else.
    """

    kind: Kind
    subject: str
    operation: bytes
    file: StoredFile | None = None

    def __str__(self) -> str:
        return f"the {self.kind.value} of {self.subject}"

    def is_shown_by(self, state: ServedState) -> bool:
        """Whether the served state has the effect of this change, or that of a later change which hides it."""
        if self.file is None:
            if self.kind is Kind.NEW_KEY:
                return self.subject in state.has_key
            return not state.has_key.get(self.subject)

        if self.kind is Kind.DELETE:
            return not state.lists(self.subject)
        name = self.subject + RENAMED if self.kind is Kind.RENAME else self.subject
        return self.file.may_be_deleted or state.lists(name)

"""The request that brings a user of a backup back.  dfs.protocol.security.backup_keys has what a backup holds."""

from typing import Annotated

from attrs import field

from dfs.codec.fields import Blob, Bytes32
from dfs.codec.record import record
from dfs.protocol.messages.files import Operation
from dfs.protocol.messages.permits import NamedPolicy
from dfs.protocol.messages.users import MAX_CHOSEN, KeyInfo, User, UserTerms


@record
class SavedKey:
    """A key with its ``secret``, the secret of its chosen S3 keys, and the policy that ends with it."""

    info: KeyInfo
    secret: Bytes32 = field(repr=False)
    chosen_secret: Annotated[bytes, Blob(MAX_CHOSEN)] = field(repr=False)
    own_policy: NamedPolicy | None


@record
class RestoreAccount:
    """Create a user unless it is there, and add the ``key`` unless it is there or was revoked.  Refused if the user is
    there with other rights."""

    operation: Operation
    user: User
    terms: UserTerms
    key: SavedKey | None

"""A first S3 key and buckets from the environment, for a container that nobody logs in to.

The environment is applied at every start.  What it does not name is left alone.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from attrs import field, frozen

from dfs.cli.errors import UsageError
from dfs.client.api import Client, connect
from dfs.client.errors import BadRequest, DFSError, FileExists
from dfs.client.names import BUCKET_NAMES, is_bucket_name
from dfs.protocol.errors import Advice, Unavailable
from dfs.protocol.messages import ChosenKey, Right
from dfs.protocol.messages.users import ADMIN
from dfs.protocol.security.logins import Login, check_chosen, signing_key
from dfs.runtime.interfaces import Runtime
from dfs.runtime.settings import text_of

PATIENCE = 10.0


@frozen
class FirstKey:
    """``keys`` are an access key and its secret; ``buckets`` tells of each whether anyone may read it."""

    keys: tuple[str, str] | None = field(repr=False)
    buckets: dict[str, bool]

    def __bool__(self) -> bool:
        return bool(self.keys or self.buckets)

    async def provide(self, admin: Login, runtime: Runtime, complain: Callable[[str], None]) -> bool:
        """Give the keys to admin, and create the buckets.  Returns False if it should be tried again."""
        try:
            if self:
                async with connect(admin.meta, runtime=runtime, patience=PATIENCE, login=admin) as client:
                    await self._apply(client, runtime.wall_time())
        except DFSError as error:
            complain(f"cannot apply DFS_ACCESS_KEY and DFS_BUCKETS: {error.message}")
            return error.advice is Advice.FAIL and not isinstance(error, Unavailable)
        return True

    async def _apply(self, client: Client, wall_time: float) -> None:
        if self.keys is not None:
            await _provide_keys(client, *self.keys, f"{datetime.fromtimestamp(wall_time, UTC):%Y%m%d}")
        for name, is_public in self.buckets.items():
            with suppress(FileExists):
                await client.folders.make(name)
            if is_public and not any(
                rule.prefix == f"{name}/" and rule.rights & Right.READ for rule in await client.users.public()
            ):
                await client.users.set_public(f"{name}/", Right.READ)


async def _provide_keys(client: Client, access_key: str, secret: str, day: str) -> None:
    """A changed secret replaces the former one."""
    for account in await client.users.list():
        for key in account.keys:
            if key.access_key != access_key:
                continue
            if account.user != ADMIN:
                raise BadRequest(f"the user {account.user.name} has that access key already")
            if await client.users.signing_key(access_key, day, "") == signing_key(secret, day, "", "s3"):
                return
            await client.users.revoke(ADMIN.name, key.number)
    await client.users.new_key(ADMIN.name, s3_keys=(access_key, secret))


def from_environment(environment: Mapping[str, str]) -> FirstKey:
    """Call it before anything is started.  Blocks; raises UsageError."""
    access_key, secret = environment.get("DFS_ACCESS_KEY", ""), environment.get("DFS_SECRET_KEY", "")
    try:
        if path := environment.get("DFS_SECRET_KEY_FILE"):
            if secret:
                raise UsageError("set DFS_SECRET_KEY or DFS_SECRET_KEY_FILE, not both")
            secret = text_of(Path(path).read_bytes()).rstrip("\r\n")
        if bool(access_key) != bool(secret):
            raise UsageError("set both DFS_ACCESS_KEY and DFS_SECRET_KEY, or neither")
        if access_key:
            check_chosen(ChosenKey(access_key, secret.encode()))
    except OSError as error:
        raise UsageError(f"cannot read DFS_SECRET_KEY_FILE: {error.strerror}") from None
    except UnicodeError:
        raise UsageError("the secret key must be UTF-8") from None
    except BadRequest as error:
        raise UsageError(f"DFS_ACCESS_KEY, DFS_SECRET_KEY: {error.message}", error.hint) from None
    buckets = {}
    for word in environment.get("DFS_BUCKETS", "").replace(",", " ").split():
        if not is_bucket_name(name := word.removesuffix(":public")):
            raise UsageError(f"DFS_BUCKETS: {word!r} is not NAME or NAME:public", BUCKET_NAMES)
        buckets[name] = name != word
    return FirstKey((access_key, secret) if access_key else None, buckets)

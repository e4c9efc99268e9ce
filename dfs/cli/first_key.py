"""A first S3 key and buckets from the environment, for a container that nobody logs in to.

The environment is applied at every start.  What it does not name is left alone.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from attrs import field, frozen

from dfs.cli.errors import UsageError
from dfs.client.api import Client
from dfs.client.errors import BadRequest, FileExists
from dfs.client.names import BUCKET_NAMES, is_bucket_name
from dfs.protocol.messages import ChosenKey, Right
from dfs.protocol.messages.users import ADMIN
from dfs.protocol.security.logins import check_chosen, signing_key


@frozen
class FirstKey:
    """``keys`` are an access key and its secret; ``buckets`` tells of each whether anyone may read it."""

    keys: tuple[str, str] | None = field(repr=False)
    buckets: dict[str, bool]

    def __bool__(self) -> bool:
        return bool(self.keys or self.buckets)

    async def provide(self, client: Client, wall_time: float) -> None:
        """Give the keys to admin, and create the buckets."""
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
                raise UsageError(f"DFS_ACCESS_KEY names a key of the user {account.user.name}", "choose another one")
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
            secret = Path(path).read_text().rstrip("\r\n")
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

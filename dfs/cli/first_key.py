"""Creates a first S3 key, buckets and webhooks from the environment, for a container that nobody logs in to.

The environment is applied at every start.  If it names anything, the start also takes back what earlier variables
have opened (dfs.cli.environment_marks).  A start without any of the variables takes nothing back, because a move from
MinIO sets them only once; status then asks about the key.  MinIO's variables count where ours are not set.
"""

from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from attrs import field, frozen

from dfs.cli import minio_environment as minio
from dfs.cli.environment_marks import Marks, is_public
from dfs.cli.errors import UsageError
from dfs.client.api import Client, connect
from dfs.client.errors import BadRequest, DFSError, FileExists
from dfs.client.names import BUCKET_NAMES, is_bucket_name
from dfs.client.s3_formats.cors import OPEN_CORS, CorsRule, with_cors
from dfs.client.s3_formats.s3_metadata import DROPS_SLASHES
from dfs.codec.text import pasted, text_of
from dfs.protocol.errors import Advice, Unavailable
from dfs.protocol.messages import ChosenKey, NotifyTarget, Right
from dfs.protocol.messages.users import ADMIN
from dfs.protocol.security.logins import Login, check_chosen, signing_key
from dfs.protocol.values import Properties
from dfs.runtime.interfaces import Runtime

REQUEST_TIMEOUT = 10.0


@frozen
class FirstKey:
    """The S3 key, buckets and webhooks that the environment asks for.  ``keys`` are an access key and its secret;
    ``buckets`` tells of each whether anyone may read it.

    :ivar new_buckets: MinIO's, with what anyone may do.  They get that, and ``cors``, only when they are created.
    :ivar variables: the names of those that all this comes from.
    :ivar padded: the secret with the spaces that were around it.  Releases before 0.5.0 stored it so.
    """

    keys: tuple[str, str] | None = field(repr=False)
    buckets: dict[str, bool]
    new_buckets: dict[str, int]
    cors: tuple[CorsRule, ...]
    variables: tuple[str, ...]
    webhooks: tuple[NotifyTarget, ...] = field(default=(), repr=False)
    padded: str = field(default="", repr=False)
    _created: set[str] = field(factory=set, init=False)  # a second try must finish what the first one began

    def __bool__(self) -> bool:
        return bool(self.keys or self.buckets or self.new_buckets or self.webhooks)

    async def provide(self, admin: Login, runtime: Runtime, marks: Marks) -> bool:
        """Give the keys to admin, create buckets and targets, and take back those of earlier variables.  Returns False
        if it should be tried again.
        """
        try:
            if self.keys is not None:
                await _provide_keys(admin, runtime, marks, *self.keys, self.padded)
            async with connect(admin.meta, runtime=runtime, patience=REQUEST_TIMEOUT, login=admin) as client:
                if self.keys is None:
                    await marks.name_no_key(client)
                if self:
                    await marks.keep_only_public(client, [name for name, public in self.buckets.items() if public])
                    await marks.keep_only_webhooks(client, [target.name for target in self.webhooks])
                    await self._provide_buckets(client)
                    await self._provide_webhooks(client)
        except DFSError as error:
            work = f"apply {', '.join(self.variables)}" if self else "look for the keys of earlier variables"
            marks.log(f"cannot {work}: {error.message}")
            return error.advice is Advice.FAIL and not isinstance(error, Unavailable)
        return True

    async def _provide_webhooks(self, client: Client) -> None:
        known = [each.target for each in (await client.notify.list()).deliveries] if self.webhooks else []
        for target in self.webhooks:
            if target not in known:
                await client.notify.add(target.text, name=target.name, token=target.token.decode(), replace=True)

    async def _provide_buckets(self, client: Client) -> None:
        for name, public in self.buckets.items():
            with suppress(FileExists):
                await client.folders.make(name)
            if public and not await is_public(client, name):
                await client.users.set_public(f"{name}/", Right.READ)
        for name, rights in self.new_buckets.items():
            if not (await client.folders.info(name)).exists:
                self._created.add(name)
                with suppress(FileExists):
                    await client.folders.make(name, with_cors(Properties().changed({DROPS_SLASHES: "1"}), self.cors))
            if rights and name in self._created:
                await client.users.set_public(f"{name}/", rights)


async def _provide_keys(
    admin: Login, runtime: Runtime, marks: Marks, access_key: str, secret: str, padded: str
) -> None:
    """Give admin this S3 key in place of the former one, with up to four tries.  Machines that start together may each
    revoke the key, each add it, and each revoke the former one.  Each try needs a new client, because a client
    remembers the signing key of the former secret.
    """
    day = f"{datetime.fromtimestamp(runtime.wall_time(), UTC):%Y%m%d}"
    for tries_left in (3, 2, 1, 0):
        try:
            async with connect(admin.meta, runtime=runtime, patience=REQUEST_TIMEOUT, login=admin) as client:
                await _set_keys(client, access_key, secret, padded, day)
                return await marks.keep_only_key(client, access_key)
        except DFSError as error:
            if not tries_left or isinstance(error, Unavailable):
                raise


async def _set_keys(client: Client, access_key: str, secret: str, padded: str, day: str) -> None:
    """Add the access key to admin, unless admin has it already with this secret.  A changed secret replaces the former
    one.  One that was stored with its spaces stays, because clients have it.
    """
    same = [signing_key(each, day, "", "s3") for each in (secret, padded or secret)]
    for account in await client.users.list():
        for key in account.keys:
            if key.access_key != access_key:
                continue
            if account.user != ADMIN:
                raise BadRequest(f"the user {account.user.name} has that access key already")
            if await client.users.signing_key(access_key, day, "") in same:
                return
            await client.users.revoke(ADMIN.name, key.number)
    await client.users.new_key(ADMIN.name, s3_keys=(access_key, secret))


def from_environment(environment: Mapping[str, str], of_minio: Mapping[str, str] = frozendict()) -> FirstKey:
    """Read and check the S3 key, buckets and webhooks that the environment asks for.  Call it before anything is
    started.  Blocks; raises UsageError.

    :param of_minio: MinIO's variables, from :func:`dfs.cli.minio_environment.read_variables`.
    """
    keys, padded, names = _keys(environment, of_minio)
    buckets = {}
    for word in environment.get("DFS_BUCKETS", "").replace(",", " ").split():
        if not is_bucket_name(name := word.removesuffix(":public")):
            raise UsageError(f"DFS_BUCKETS: {word!r} is not NAME or NAME:public", BUCKET_NAMES)
        buckets[name] = name != word
    new_buckets = {} if buckets else minio.default_buckets(of_minio.get(minio.BUCKETS, ""))
    if buckets:
        names.append("DFS_BUCKETS")
    elif new_buckets:
        names.append(minio.BUCKETS)
    cors = OPEN_CORS if of_minio.get(minio.ORIGINS, "") in ("", "*") else ()
    webhooks, variables = minio.webhooks(of_minio)
    return FirstKey(keys, buckets, new_buckets, cors, (*names, *variables), tuple(webhooks), padded)


def _keys(environment: Mapping[str, str], of_minio: Mapping[str, str]) -> tuple[tuple[str, str] | None, str, list[str]]:
    """Read the access key and its secret, both from our variables or both from MinIO's.  Returns the pair or None,
    FirstKey's ``padded``, and the names of the variables.
    """
    names = ["DFS_ACCESS_KEY", "DFS_SECRET_KEY"]
    access_key, secret = (environment.get(name, "") for name in names)
    try:
        if path := environment.get("DFS_SECRET_KEY_FILE"):
            if secret:
                raise UsageError("set DFS_SECRET_KEY or DFS_SECRET_KEY_FILE, not both")
            secret = text_of(Path(path).read_bytes())
        for user, password in (minio.USER, minio.PASSWORD), (minio.OLDER_USER, minio.OLDER_PASSWORD):
            if not (access_key or secret or path):
                access_key, names[0] = minio.read_key(of_minio, user)
                secret, names[1] = minio.read_key(of_minio, password)
        padded = pasted(secret, keeps_spaces=True)
        access_key = pasted(access_key)  # MinIO drops the spaces too
        secret = pasted(secret)
        if bool(access_key) != bool(secret):
            raise UsageError(f"set both {' and '.join(names)}, or neither")
        if access_key:
            check_chosen(ChosenKey(access_key, secret.encode()))
    except OSError as error:
        raise UsageError(f"cannot read DFS_SECRET_KEY_FILE: {error.strerror}") from None
    except UnicodeError:
        raise UsageError("the secret key must be UTF-8") from None
    except BadRequest as error:
        raise UsageError(f"{', '.join(names)}: {error.message}", error.hint) from None
    return ((access_key, secret), padded, names) if access_key else (None, "", [])

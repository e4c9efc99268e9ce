"""The request to MinIO's admin API as its handlers get it, and their errors."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

from attrs import field, frozen

from dfs.client.admin.users import Users
from dfs.client.api import Client
from dfs.client.iam.fields import Fields
from dfs.gateway.http import Request, Response
from dfs.gateway.minio.sealing import PBKDF2_AES, Seal
from dfs.gateway.s3.documents import timestamp
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.services import Services
from dfs.protocol.errors import BadRequest, FileNotFound
from dfs.protocol.messages import Account

NO_USER = "XMinioAdminNoSuchUser"
NO_POLICY = "XMinioAdminNoSuchPolicy"
NO_GROUP = "XMinioAdminNoSuchGroup"


class AdminError(S3Error):
    """An error with one of MinIO's admin codes, which `mc` and other tools act on."""

    def __init__(self, status: int, code: str, message: str) -> None:
        super().__init__(code, message)
        self.status = status


@contextmanager
def missing_as(code: str) -> Iterator[None]:
    try:
        yield
    except FileNotFound as error:
        raise AdminError(404, code, error.message) from None


def plain(document: object, status: int = 200) -> Response:
    return Response(status, {"Content-Type": "application/json"}, json.dumps(document).encode())


def is_disabled(status: str) -> bool:
    if status not in ("enabled", "on", "disabled", "off"):
        raise BadRequest("the status must be enabled or disabled")
    return status in ("disabled", "off")


@frozen
class AdminCall:
    """A call of MinIO's admin API.  ``fs`` acts as ``user``, who signed with ``access_key``."""

    services: Services
    request: Request
    fs: Client
    user: str
    access_key: str
    body: bytes = field(repr=False)
    is_admin: bool

    @property
    def users(self) -> Users:
        """The API for managing users: all of them for an admin, and otherwise only the caller's own account."""
        return self.fs.users if self.is_admin else self.fs.users.only(self.user)

    @property
    def now_ms(self) -> int:
        return int(self.services.runtime.wall_time() * 1000)

    @property
    def now(self) -> str:
        return timestamp(self.now_ms)

    def parameter(self, name: str) -> str:
        if not (value := self.request.query.get(name)):
            raise BadRequest(f"the request needs the parameter {name}")
        return value

    def parameters(self, name: str) -> list[str]:
        return [value for key, value in self.request.parameters if key == name]

    async def account(self, name: str) -> Account:
        """Look up the account of a user whom the caller may manage.  MinIO calls a user by its access key, so the key
        that signed stands for its user, as does "".
        """
        name = self.user if name in ("", self.access_key) else name
        if name != self.user and not self.is_admin:
            raise S3Error("AccessDenied", "only an admin may manage the keys of others")
        with missing_as(NO_USER):
            return await self.users.get(name)

    async def unsealed(self, *known: str) -> Fields:
        """Decrypt the request's body, and parse its JSON fields.  Only the ``known`` ones are allowed."""
        seal = Seal.of(self.body)
        return Fields.parse(seal.open(await self._key(seal), self.body), "the request").only(*known)

    async def sealed(self, document: object) -> Response:
        """
        A response with an encrypted JSON body.  PBKDF2 is enough: whoever sees the request can test guesses against its
        signature much faster.
        """
        runtime = self.services.runtime
        seal = Seal(runtime.entropy(32), PBKDF2_AES, runtime.entropy(8))
        body = seal.close(await self._key(seal), json.dumps(document).encode())
        return Response(200, {"Content-Type": "application/octet-stream"}, body)

    async def _key(self, seal: Seal) -> bytes:
        return await self.fs.users.body_key(self.access_key, seal.salt, seal.is_argon2)

"""The handlers of `mc admin user`.  A user of MinIO is a user whose chosen access key is its name."""

from dfs.gateway.http import Response
from dfs.gateway.minio.call import NO_USER, AdminCall, AdminError, is_disabled, missing_as, plain
from dfs.protocol.errors import FileNotFound
from dfs.protocol.messages import Account
from dfs.protocol.messages.users import ADMIN


def _described(account: Account) -> dict[str, object]:
    return {
        "policyName": ",".join(account.terms.policies),
        "status": "disabled" if account.terms.disabled else "enabled",
        "memberOf": account.groups,
    }


def _other(call: AdminCall) -> str:
    """The name of the user whom the request is about.  As at MinIO, it may be neither root nor the caller."""
    if (name := call.parameter("accessKey")) in (ADMIN.name, call.user, call.access_key):
        message = f"{name} is the cluster's admin or your own user; choose another name, or use `dfs user`"
        raise AdminError(403, "XMinioIAMActionNotAllowed", message)
    return name


async def add(call: AdminCall) -> Response:
    """Add a user.  A user who exists keeps the rights, and gets this secret and status."""
    is_own = call.parameter("accessKey") == call.user != ADMIN.name
    name = call.user if is_own else _other(call)
    users = call.fs.users
    fields = await call.unsealed("secretKey", "status")
    secret = fields.text("secretKey")
    disabled = is_disabled(fields.text("status") or "enabled")
    try:
        account = await users.get(name)
    except FileNotFound:
        await users.add(name, s3_keys=(name, secret), disabled=disabled)
        return Response()
    key = next((each for each in account.keys if each.access_key == name), None)
    if key is None:
        await users.new_key(name, s3_keys=(name, secret))
    elif not await users.has_secret(name, secret):
        await users.change_key(name, key, await users.key_settings(key), secret)
    if disabled != account.terms.disabled:
        await users.enable(name, on=not disabled)
    return Response()


async def list_all(call: AdminCall) -> Response:
    return await call.sealed(
        {each.user.name: _described(each) for each in await call.fs.users.list() if each.user != ADMIN}
    )


async def info(call: AdminCall) -> Response:
    return plain(_described(await call.account(call.parameter("accessKey"))))


async def set_status(call: AdminCall) -> Response:
    with missing_as(NO_USER):
        await call.fs.users.enable(_other(call), on=not is_disabled(call.parameter("status")))
    return Response()


async def remove(call: AdminCall) -> Response:
    with missing_as(NO_USER):
        await call.fs.users.remove(_other(call))
    return Response()

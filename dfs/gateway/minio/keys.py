"""The handlers of `mc admin user svcacct` and `mc admin accesskey`.  A service account is any further key of a user."""

from base64 import b32encode

from dfs.client.iam.fields import Fields
from dfs.client.iam.policies import exact_policy, policy_of, policy_text
from dfs.gateway.http import Response
from dfs.gateway.minio.call import AdminCall, AdminError, is_disabled
from dfs.gateway.s3.documents import timestamp
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import Account, KeyInfo, KeySettings, KeyTerms
from dfs.protocol.security.logins import access_key_id

LISTS_KEYS = {"all": True, "svcacc-only": True, "users-only": False, "sts-only": False}


def _id(key: KeyInfo) -> str:
    return key.access_key or access_key_id(key.number)


def _further(call: AdminCall, account: Account) -> list[KeyInfo]:
    """
    A user's service accounts.  The signing key is left out, so that a script that removes them all cannot lock itself
    out.
    """
    return [key for key in account.keys if _id(key) not in (account.user.name, call.access_key)]


def _described(account: Account, key: KeyInfo) -> dict[str, object]:
    return {
        "accessKey": _id(key),
        "parentUser": account.user.name,
        "accountStatus": "off" if key.terms.disabled else "on",
        "impliedPolicy": not key.terms.policy,
        "name": key.terms.label,
        "description": key.terms.description,
        "expiration": timestamp(key.expires_ms),  # in a list `mc` needs one, and takes 1970 for never
    }


async def _named(call: AdminCall) -> tuple[Account, KeyInfo]:
    name = call.parameter("accessKey")
    for account in await call.users.list():
        for key in _further(call, account):
            if _id(key) == name:
                return account, key
    raise AdminError(404, "XMinioInvalidIAMCredentials", f"the service account {name!r} is not found")


def _expiry(call: AdminCall, fields: Fields, name: str) -> int:
    if 0 < (expires_ms := fields.time_ms(name)) <= call.now_ms:
        raise BadRequest("the expiry must lie in the future")
    return expires_ms


async def add(call: AdminCall) -> Response:
    fields = await call.unsealed(
        "targetUser", "accessKey", "secretKey", "policy", "name", "description", "comment", "expiration"
    )
    account = await call.account(fields.text("targetUser"))
    entropy = call.services.runtime.entropy
    access_key = fields.text("accessKey") or b32encode(entropy(15))[:20].decode()
    secret = fields.text("secretKey") or entropy(20).hex()
    text = fields.policy("policy")
    terms = KeyTerms(label=fields.text("name"), description=fields.text("description") or fields.text("comment"))
    settings = KeySettings(terms, _expiry(call, fields, "expiration"), exact_policy("", text) if text else None)
    await call.users.new_key(account.user.name, None, (access_key, secret), settings)
    credentials = {"accessKey": access_key, "secretKey": secret, "expiration": timestamp(settings.expires_ms)}
    return await call.sealed({"credentials": credentials})


async def update(call: AdminCall) -> Response:
    """Change a service account.  Its policy and other fields stay as they are unless the request names them."""
    fields = await call.unsealed("newPolicy", "newSecretKey", "newStatus", "newName", "newDescription", "newExpiration")
    account, key = await _named(call)
    former = await call.users.key_settings(key)
    text = fields.policy("newPolicy")
    terms = KeyTerms(
        former.terms.policy if text is None else "",
        is_disabled(status) if (status := fields.text("newStatus")) else key.terms.disabled,
        fields.text("newName") or key.terms.label,
        fields.text("newDescription") or key.terms.description,
    )
    expires_ms = _expiry(call, fields, "newExpiration") if fields.text("newExpiration") else key.expires_ms
    if text is None:
        policy = former.own_policy
    else:
        policy = exact_policy("", text) if text else None
    secret = fields.text("newSecretKey") or None
    await call.users.change_key(account.user.name, key, KeySettings(terms, expires_ms, policy), secret)
    return Response(204)


async def remove(call: AdminCall) -> Response:
    account, key = await _named(call)
    await call.users.revoke(account.user.name, key.number)
    return Response(204)


async def info(call: AdminCall) -> Response:
    account, key = await _named(call)
    if key.terms.policy:
        policies = [await call.users.policy(key.terms.policy)]
    else:
        own = {each.terms.policy for each in account.keys}.difference(account.terms.policies)
        theirs = await call.fs.users.only(account.user.name).policies() if account.groups else []
        policies = [each for each in theirs if each.name not in own]
        policies = policies or [await call.users.policy(name) for name in account.terms.policies]
        policies.append(policy_of(account.user))
    more = {"policy": policy_text(*policies), "userType": "Service Account", "userProvider": "builtin"}
    return await call.sealed(_described(account, key) | more | ({} if key.expires_ms else {"expiration": None}))


async def list_of_user(call: AdminCall) -> Response:
    account = await call.account(call.request.query.get("user", ""))
    return await call.sealed({"accounts": [_described(account, key) for key in _further(call, account)]})


async def list_of_users(call: AdminCall) -> Response:
    if (kind := call.parameter("listType")) not in LISTS_KEYS:
        raise BadRequest(f"the listType is one of {', '.join(LISTS_KEYS)}")
    names = {call.user if name == call.access_key else name for name in call.parameters("users") or [call.user]}
    if not call.is_admin and names != {call.user}:  # `mc` asks for all unless it is given a name
        raise AdminError(403, "AccessDenied", "only an admin may list the keys of others")
    found = {}
    for account in await call.users.list():
        keys = [_described(account, key) for key in _further(call, account) if LISTS_KEYS[kind]]
        is_asked_for = account.user.name in names or call.parameters("all") == ["true"]
        if is_asked_for and (keys or kind in ("all", "users-only")):
            found[account.user.name] = {"serviceAccounts": keys, "stsKeys": None}
    return await call.sealed(found)

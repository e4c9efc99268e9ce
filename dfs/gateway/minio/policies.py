"""`mc admin policy`."""

from __future__ import annotations

import json
from contextlib import suppress

from dfs.client.iam.policies import policy_text
from dfs.gateway.http import Response
from dfs.gateway.minio.call import NO_POLICY, AdminCall, AdminError, missing_as, plain
from dfs.protocol.errors import BadRequest, FileNotFound

NO_GROUPS = "dfs has no groups; attach the policy to each user with --user"


async def create(call: AdminCall) -> Response:
    await call.fs.users.set_policy(call.parameter("name"), call.body)
    return Response()


async def list_all(call: AdminCall) -> Response:
    if call.request.query.get("bucket"):
        raise BadRequest("dfs does not list policies by bucket; list all of them")
    members = (f"{json.dumps(each.name)}: {policy_text(each)}" for each in await call.fs.users.policies())
    return Response(200, {"Content-Type": "application/json"}, f"{{{', '.join(members)}}}".encode())


async def info(call: AdminCall) -> Response:
    with missing_as(NO_POLICY):
        policy = await call.fs.users.policy(call.parameter("name"))
    document = json.loads(policy_text(policy))
    return plain({"PolicyName": policy.name, "Policy": document} if "v" in call.request.query else document)


async def remove(call: AdminCall) -> Response:
    with suppress(FileNotFound):  # as at MinIO
        await call.fs.users.remove_policy(call.parameter("name"))
    return Response()


async def attach(call: AdminCall) -> Response:
    name, policies = await _association(call)
    with missing_as(NO_POLICY):
        former = await call.fs.users.change_terms(name, attach=policies)
    return await _changed(call, "policiesAttached", policies.difference(former.policies))


async def detach(call: AdminCall) -> Response:
    name, policies = await _association(call)
    former = await call.fs.users.change_terms(name, detach=policies)
    return await _changed(call, "policiesDetached", policies.intersection(former.policies))


async def _association(call: AdminCall) -> tuple[str, set[str]]:
    fields = await call.unsealed("policies", "user", "group")
    if fields.text("group"):
        raise AdminError(501, "NotImplemented", NO_GROUPS)
    if not (fields.text("user") and fields.texts("policies")):
        raise BadRequest("name a user and at least one policy")
    return (await call.account(fields.text("user"))).user.name, set(fields.texts("policies"))


async def _changed(call: AdminCall, key: str, policies: set[str]) -> Response:
    if not policies:  # `mc` takes this code as success
        raise AdminError(400, "XMinioAdminPolicyChangeAlreadyApplied", "the policy change is already in effect")
    return await call.sealed({key: sorted(policies), "updatedAt": call.now})


async def replace(call: AdminCall) -> Response:
    """`mc admin policy set` of older releases: the user gets just these policies."""
    if call.request.query.get("isGroup") == "true":
        raise AdminError(501, "NotImplemented", NO_GROUPS)
    account = await call.account(call.parameter("userOrGroup"))
    wanted = set(call.request.query.get("policyName", "").split(",")) - {""}
    with missing_as(NO_POLICY):
        await call.fs.users.change_terms(account.user.name, attach=wanted, detach=set(account.terms.policies) - wanted)
    return Response()


async def entities(call: AdminCall) -> Response:
    """List which users have which policies."""
    if call.parameters("group"):
        raise AdminError(501, "NotImplemented", NO_GROUPS)
    users, policies = set(call.parameters("user")), set(call.parameters("policy"))
    attached = {each.user.name: each.terms.policies for each in await call.fs.users.list() if each.terms.policies}
    holders: dict[str, list[str]] = {}
    for user, names in attached.items():
        for name in policies.intersection(names) if users or policies else names:
            holders.setdefault(name, []).append(user)
    by_user = [{"user": user, "policies": names} for user, names in attached.items() if user in users]
    by_policy = [{"policy": name, "users": holders[name]} for name in sorted(holders)]
    return await call.sealed({"timestamp": call.now, "userMappings": by_user, "policyMappings": by_policy})

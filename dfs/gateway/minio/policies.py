"""The handlers of `mc admin policy`."""

import json
from collections.abc import Collection
from contextlib import suppress

from dfs.client.iam.policies import policy_text
from dfs.gateway.http import Response
from dfs.gateway.minio.call import NO_GROUP, NO_POLICY, AdminCall, AdminError, missing_as, plain
from dfs.protocol.errors import BadRequest, FileNotFound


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
    user, group, policies = await _association(call)
    return await _changed(call, "policiesAttached", policies.difference(await _change(call, user, group, policies, ())))


async def detach(call: AdminCall) -> Response:
    user, group, policies = await _association(call)
    return await _changed(call, "policiesDetached", policies & {*await _change(call, user, group, (), policies)})


async def _association(call: AdminCall) -> tuple[str, str, set[str]]:
    fields = await call.unsealed("policies", "user", "group")
    if bool(fields.text("user")) == bool(fields.text("group")) or not fields.texts("policies"):
        raise BadRequest("name either a user or a group, and at least one policy")
    return fields.text("user"), fields.text("group"), set(fields.texts("policies"))


async def _attached(call: AdminCall, user: str, group: str) -> tuple[str, ...]:
    if user:
        return (await call.account(user)).terms.policies
    with missing_as(NO_GROUP):
        return (await call.fs.users.group(group)).policies


async def _change(
    call: AdminCall, user: str, group: str, added: Collection[str], removed: Collection[str]
) -> tuple[str, ...]:
    """Attach and detach policies of a user, or else of a group.  Returns the former ones."""
    users = call.fs.users
    former = await _attached(call, user, group)
    with missing_as(NO_POLICY):
        if user:
            name = (await call.account(user)).user.name
            return (await users.change_terms(name, attach=added, detach=removed)).policies
        if {*former, *added}.difference(removed) != {*former}:
            await users.change_group(group, attach=added, detach=removed)
    return former


async def _changed(call: AdminCall, key: str, policies: set[str]) -> Response:
    if not policies:  # `mc` takes this code as success
        raise AdminError(400, "XMinioAdminPolicyChangeAlreadyApplied", "the policy change is already in effect")
    return await call.sealed({key: sorted(policies), "updatedAt": call.now})


async def replace(call: AdminCall) -> Response:
    """Answer `mc admin policy set` of older releases: the user or the group gets just these policies."""
    name = call.parameter("userOrGroup")
    user, group = ("", name) if call.request.query.get("isGroup") == "true" else (name, "")
    wanted = set(call.request.query.get("policyName", "").split(",")) - {""}
    await _change(call, user, group, wanted, set(await _attached(call, user, group)) - wanted)
    return Response()


async def entities(call: AdminCall) -> Response:
    """List which users and groups have which policies."""
    accounts = await call.fs.users.list()
    groups = {each.name: each.policies for each in await call.fs.users.groups()}
    attached = {"user": {each.user.name: each.terms.policies for each in accounts}, "group": groups}

    def of_groups(names: Collection[str]) -> list[dict[str, object]]:
        return [{"group": name, "policies": groups[name]} for name in groups if name in names and groups[name]]

    policies = set(call.parameters("policy"))
    is_all = not any(map(call.parameters, ("user", "group", "policy")))
    holders: dict[str, dict[str, list[str]]] = {}
    found: dict[str, object] = {"timestamp": call.now, "groupMappings": of_groups(call.parameters("group"))}
    found["userMappings"] = [
        {"user": each.user.name, "policies": each.terms.policies, "memberOfMappings": of_groups(each.groups)}
        for each in accounts
        if each.user.name in call.parameters("user") and (each.terms.policies or of_groups(each.groups))
    ]
    for kind, named in attached.items():
        for holder, names in named.items():
            for name in names if is_all else policies.intersection(names):
                holders.setdefault(name, {}).setdefault(f"{kind}s", []).append(holder)
    found["policyMappings"] = [{"policy": name, **holders[name]} for name in sorted(holders)]
    return await call.sealed(found)

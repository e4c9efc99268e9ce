"""The handlers of `mc admin group`."""

from dfs.client.iam.fields import Fields
from dfs.gateway.http import Response
from dfs.gateway.minio.call import NO_GROUP, NO_USER, AdminCall, is_disabled, missing_as, plain


async def update_members(call: AdminCall) -> Response:
    """Add members to a group or remove them.  Adding creates the group, and removing with no members named removes the
    group.
    """
    fields = Fields.parse(call.body, "the request").only("group", "members", "groupStatus", "isRemove")
    name = fields.text("group")
    members = fields.texts("members")
    users = call.fs.users
    if not fields.flag("isRemove"):
        disabled = is_disabled(status) if (status := fields.text("groupStatus")) else None
        with missing_as(NO_USER):
            await users.change_group(name, add=members, disabled=disabled, create=True)
        return Response()
    with missing_as(NO_GROUP):
        await (users.change_group(name, drop=members) if members else users.remove_group(name))
    return Response()


async def list_all(call: AdminCall) -> Response:
    return plain([group.name for group in await call.fs.users.groups()])


async def info(call: AdminCall) -> Response:
    with missing_as(NO_GROUP):
        group = await call.fs.users.group(call.parameter("group"))
    status = "disabled" if group.disabled else "enabled"
    return plain({"name": group.name, "status": status, "members": group.members, "policy": ",".join(group.policies)})


async def set_status(call: AdminCall) -> Response:
    with missing_as(NO_GROUP):
        await call.fs.users.change_group(call.parameter("group"), disabled=is_disabled(call.parameter("status")))
    return Response()

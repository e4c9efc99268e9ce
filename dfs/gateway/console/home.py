"""What a user's rights mean for the pages of files: where the user lands, and which buttons work in a folder."""

from contextlib import suppress
from typing import NamedTuple

from dfs.client.admin.users import principal_of
from dfs.client.api import Client
from dfs.client.errors import PermissionDenied
from dfs.gateway.console.call import Call, Document
from dfs.protocol.messages import Action, Right
from dfs.protocol.messages.folders import quota_bytes, top_folder
from dfs.protocol.messages.rights import Below
from dfs.protocol.rights.evaluation import Principal


class Quota(NamedTuple):
    """The bytes that count against a bucket's quota, and the quota."""

    used: int
    limit: int


def folder_of(prefix: str) -> str:
    return prefix[: prefix.rfind("/") + 1]


def home_of(user: Principal) -> str:
    """The folder that holds all that the user may list, if the rights name one.  Otherwise it is "", the top."""
    folders = sorted(map(folder_of, user.visible.shown))
    return folders[0] if folders and all(each.startswith(folders[0]) for each in folders) else ""


def folders_in(user: Principal, folder: str) -> list[str]:
    """The subfolders that are the user's own or lead to one.  They are listed even while nothing is stored in them."""
    visible = user.visible
    below = (each.removeprefix(folder) for each in visible.shown if each.startswith(folder) and visible.has(each))
    return sorted({folder + top_folder(rest) for rest in below if "/" in rest})


def _may_in(user: Principal, right: Right, folder: str) -> bool:
    """Whether the user has a right to some names in this folder, and not only to names in its subfolders."""
    rules = (rule for rule in user.layers[0].active if rule.actions & right.value and not rule.denies)
    begins_here = any(
        rule.statement.is_negated or folder.startswith(folder_of(pattern.beginning))
        for rule in rules
        for pattern in rule.patterns
    )
    return user.admin or (begins_here and user.allows(right.value, Below(folder)))


async def settings_reader(call: Call, user: Principal, folder: str) -> Client:
    """The client that reads what binds the user's files in a folder: the quota and public access.

    The cluster tells these only to those who may list the whole bucket.  So for a user who works in a part of it, the
    gateway asks as itself.
    """
    bucket = top_folder(folder)
    if bucket and not user.may(Right.LIST, bucket) and _may_in(user, Right.WRITE, folder):
        with suppress(PermissionDenied):
            await call.fs.folders.exists(folder)  # only the cluster knows the denials of the bucket's policy
            return await call.services.client()
    return call.fs


async def quota_of(call: Call, user: Principal, folder: str) -> Quota | None:
    """The quota of a folder's bucket, if it has one and the user may know it."""
    if bucket := top_folder(folder):
        fs = await settings_reader(call, user, folder)
        with suppress(PermissionDenied):
            async for usage in fs.folders.usage(bucket):
                if usage.quota is not None:
                    return Quota(quota_bytes(usage.bytes, usage.past), usage.quota)
    return None


async def rights_in(call: Call) -> Document:
    """Say what the user may do in a folder, and how much of its bucket's quota is used.  With ``deep``, a right in a
    subfolder counts too.
    """
    folder = call.text("folder")
    bucket = top_folder(folder)
    user = await principal_of(call.fs.users)
    is_deep = bool(call.optional("deep"))
    rights = {"read": Right.READ, "write": Right.WRITE, "delete": Right.DELETE}
    may = {
        name: user.allows(right.value, Below(folder)) if is_deep else _may_in(user, right, folder)
        for name, right in rights.items()
    }
    may["publish"] = user.allows(Action.PUT_PUBLIC.value, bucket) if bucket else user.is_granted(Action.PUT_PUBLIC)
    may["settings"] = bool(bucket) and user.may(Right.LIST, bucket)

    quota = await quota_of(call, user, folder)
    return {"may": may, "quota": quota and quota._asdict()}

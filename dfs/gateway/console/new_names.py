"""What the console asks before a rename or a move.  Rules hang on names, so a new name can bring files under one."""

from collections.abc import Mapping

from dfs.client import consequences
from dfs.client.admin.users import principal_of
from dfs.client.api import Client
from dfs.gateway.console.call import Call
from dfs.gateway.console.home import settings_reader
from dfs.protocol.messages import Right
from dfs.protocol.messages.folders import top_folder

RENAMED_BUCKET = (
    "S3 programs keep the bucket's old name, so you must change them yourself. Snapshots stay under the old name too."
    " A backup waits for your word before it deletes its copy of the old bucket."
)
PUBLIC_RIGHTS = {Right.READ: "read", Right.LIST: "list", Right.WRITE: "replace", Right.DELETE: "delete"}


async def question(call: Call, new_names: Mapping[str, str], folder: str) -> str:
    """What the user must still confirm before entries get new names in this folder, or "" if there is nothing.

    :param new_names: by the former names.  Those of folders end in a slash.
    """
    if call.is_confirmed:
        return ""
    user = await principal_of(call.fs.users)
    may_write = all(user.may(Right.WRITE, name) for name in new_names.values())
    fs = await settings_reader(call, user, folder) if may_write else call.fs  # so no question tells of others' rules
    buckets = {top_folder(name) for name in new_names.values()} - {""}

    warnings = await _public_warnings(fs, new_names)
    for bucket in buckets:
        if bucket in new_names.values():
            warnings.append(RENAMED_BUCKET)
    for old in new_names:
        if may_write and old.endswith("/"):
            warnings.append(await consequences.of_rename(call.fs, old))
    return " ".join(filter(None, warnings))


def _enters(prefix: str, old: str, new: str) -> bool:
    """Whether the new name may bring files under a prefix that did not cover them."""
    holds_prefix = new.endswith("/") and prefix.startswith(new)
    return not old.startswith(prefix) and (holds_prefix or new.startswith(prefix))


async def _public_warnings(fs: Client, new_names: Mapping[str, str]) -> list[str]:
    """A sentence for each public prefix under which anyone could do more with the files than before."""
    rules = await fs.users.public()

    def is_granted(right: Right, name: str) -> bool:
        return any(rule.rights & right and name.startswith(rule.prefix) for rule in rules)

    warnings = []
    for rule in rules:
        entering = [old for old, new in new_names.items() if _enters(rule.prefix, old, new)]
        rights = [right for right in PUBLIC_RIGHTS if rule.rights & right]
        if not all(is_granted(right, old) for right in rights for old in entering):
            verbs = ", ".join(PUBLIC_RIGHTS[right] for right in rights)
            warnings.append(f"{rule.prefix} is public. Without a key, anyone may do this to its files: {verbs}.")
    return warnings

"""The calls of the Backup page: test a target, and add a mirror of all buckets to it, as `dfs mirror add --to` does.

The backup key is made by one call and used by the next.  So the admin has saved it before anything is encrypted with
it, and an answer that is lost on its way costs nothing.  No call returns the secret of a target.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from dfs.client.backup.key_text import key_text
from dfs.client.backup.mirrors import Target
from dfs.client.errors import DFSError, PermissionDenied
from dfs.gateway.console.call import Call, Document, argument
from dfs.gateway.http import HttpError

MAX_BUCKETS = 1000  # that the page offers to leave out


async def _require_admin(call: Call) -> None:
    if not (await call.fs.users.whoami()).user.admin:
        raise PermissionDenied("only an admin may manage backups")


@contextmanager
def _with_own_hints(opening: str) -> Iterator[None]:
    """Keep the hint of an error.  The console's usual ones would take a target's refusal for the cluster's."""
    try:
        yield
    except DFSError as error:
        text = f"{error.message}; {error.hint}" if error.hint else error.message
        raise HttpError(400, f"{opening}: {text.removesuffix('.')}.") from error


def _target(call: Call) -> Target:
    words = ("endpoint_url", "access_key", "secret_key", "region", "machine")
    url, access_key, secret_key, region, machine = (call.optional(each).strip() for each in words)
    return Target(call.text("address").strip(), url, access_key, secret_key, region, machine)


def _buckets(call: Call, key: str) -> list[str]:
    names = argument(call.arguments, key, list)
    if not all(isinstance(name, str) for name in names):
        raise HttpError(400, f"The field {key} needs the names of buckets.")
    return names


async def buckets(call: Call) -> Document:
    """The buckets that a backup could leave out.  The folder "" stands for the files outside buckets."""
    await _require_admin(call)
    found = []
    async for usage in call.fs.folders.usage():
        if usage.files:
            found.append({"folder": usage.folder, "bytes": usage.bytes})
        if len(found) == MAX_BUCKETS:
            break
    return {"buckets": found}


async def test_target(call: Call) -> Document:
    await _require_admin(call)
    with _with_own_hints("The test has failed"):
        found = await call.fs.mirrors.test_target(_target(call), encrypt=argument(call.arguments, "encrypt", bool))
    holds = [f"It holds the copy of the mirror {found.holds} already."] if found.holds else []
    return {"messages": [*found.messages, *holds]}


async def new_key(call: Call) -> Document:
    """A backup key, and the text of its file for this target.  A second try gives the key of the first."""
    await _require_admin(call)
    key = call.optional("key") or call.fs.mirrors.new_key()
    return {"key": key, "text": key_text(key, call.services.runtime.wall_time(), _target(call))}


async def add(call: Call) -> Document:
    await _require_admin(call)
    if not (key := call.text("key")):
        raise HttpError(400, "The request needs the backup key that you have saved.")
    encrypt = argument(call.arguments, "encrypt", bool)
    history = argument(call.arguments, "history", bool)
    left_out = _buckets(call, "leave_out")
    with _with_own_hints("Setting it up has failed"):
        done = await call.fs.mirrors.set_up(
            call.text("name").strip(), _target(call), key=key, encrypt=encrypt, history=history, leave_out=left_out
        )
    return {"messages": done.messages}


async def leave_out(call: Call) -> None:
    await call.fs.mirrors.leave_out(call.text("name"), _buckets(call, "leave_out"), include=_buckets(call, "include"))


async def copy_now(call: Call) -> None:
    await _require_admin(call)
    with _with_own_hints("The copy cannot begin"):
        await call.fs.mirrors.copy_now(call.text("name"))

"""The calls of the Backup page: test a target, add a mirror of all buckets to it, and change its keys, as
`dfs mirror add --to` and `dfs mirror change` do.

The backup key is made by one call and used by the next.  So the admin has saved it before anything is encrypted with
it, and an answer that is lost on its way costs nothing.  No call returns the secret of a target.
"""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager

from attrs import asdict, evolve

from dfs.client.backup.key_text import cluster_title, key_text, restore_command
from dfs.client.backup.mirrors import Target
from dfs.client.errors import DFSError, PermissionDenied
from dfs.client.results import TargetTest
from dfs.gateway.console.call import Call, Document, argument
from dfs.gateway.console.hints import sentence
from dfs.gateway.http import HttpError
from dfs.protocol.messages import BackupHistory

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
        raise HttpError(400, sentence(f"{opening}: {error.message}", error.hint)) from error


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


async def _test(call: Call) -> TargetTest:
    """Test the form's target, with the backup key that the form has, if any."""
    encrypt = argument(call.arguments, "encrypt", bool)
    with _with_own_hints("The test has failed"):
        return await call.fs.mirrors.test_target(_target(call), encrypt=encrypt, key=call.optional("key").strip())


async def test_target(call: Call) -> Document:
    await _require_admin(call)
    found = await _test(call)
    holds = [f"It holds the copy of the mirror {found.holds} already."] if found.holds else []
    messages = [each for each in (*found.messages, *holds) if each != found.warning]
    return {"warning": found.warning, "messages": messages}


async def check(call: Call) -> Document:
    """Check the form before a key is saved.  It asks before a folder is used that is a poor backup."""
    await _require_admin(call)
    name = call.text("name").strip()
    with _with_own_hints("The backup cannot begin"):
        await call.fs.mirrors.check_new_name(name)
    found = await _test(call)
    if not call.optional("key").strip():
        if found.holds and not call.optional("take_over"):  # a new key would make the saved one useless
            raise HttpError(400, f"The target holds the backup {found.holds}. Enter the key that you saved for it.")
        if other := await call.fs.mirrors.keyed_mirror():
            raise HttpError(400, f"All backups share one key. Enter the key that you saved for {other}.")
    if found.holds not in ("", name) and not call.optional("take_over"):
        raise HttpError(400, f"The target holds the backup {found.holds}. To go on with it, give the mirror that name.")
    return {"ask": found.warning} if found.warning else {}


async def new_key(call: Call) -> Document:
    """A backup key, and the text of its file for this target.  A second try gives the key of the first."""
    await _require_admin(call)
    key = call.optional("key") or call.fs.mirrors.new_key()
    target = _target(call)
    cluster = cluster_title(await call.fs.monitor.health(counts=False))
    return {"key": key, "text": key_text(key, cluster, call.services.runtime.wall_time(), target)}


async def add(call: Call) -> Document:
    await _require_admin(call)
    if not (key := call.text("key")):
        raise HttpError(400, "The request needs the backup key that you have saved.")
    encrypt = argument(call.arguments, "encrypt", bool)
    history = argument(call.arguments, "history", bool)
    left_out = _buckets(call, "leave_out")
    with _with_own_hints("Setting it up has failed"):
        done = await call.fs.mirrors.set_up(
            call.text("name").strip(),
            _target(call),
            key=key,
            encrypt=encrypt,
            history=history,
            leave_out=left_out,
            take_over=call.optional("take_over") == "on",
        )
    return {"message": "The copying begins within seconds." if done.test.machine else done.messages[-1]}


async def _stored(call: Call) -> Target:
    await _require_admin(call)
    target = await call.fs.mirrors.target(call.text("name"))
    if target is None:
        raise HttpError(400, "The cluster does not keep the target of this mirror. Reload the page.")
    return target


async def stored_target(call: Call) -> Document:
    """The access key of a mirror's target, and the commands that restore from it."""
    target = await _stored(call)
    name = call.text("name")
    is_whole = (await call.fs.mirrors.find(name)).mirror.is_whole
    folder = f"{name}/BUCKET/FOLDER" if is_whole else f"{name}/FOLDER"
    return {
        "access_key": target.access_key,
        "folder": f"dfs mirror restore {shlex.quote(folder)} dfs:restored",
        "lost": f"dfs mirror restore {shlex.quote(name)} --lost",
        "all": restore_command(target) if is_whole else "",
    }


async def history(call: Call) -> Document:
    """The snapshots of a repository, as its runner has last noted them.  The target is not asked."""
    await _require_admin(call)
    name = call.text("name")
    found = (await call.fs.mirrors.find(name)).details.history or BackupHistory()
    return asdict(found) | {"command": f"dfs mirror times {shlex.quote(name)}"}


async def set_keys(call: Call) -> None:
    """Test new keys for a mirror's target, and store them.  If the test fails, the former ones stay."""
    access_key, secret_key = (call.text(each).strip() for each in ("access_key", "secret_key"))
    target = evolve(await _stored(call), access_key=access_key, secret_key=secret_key)
    with _with_own_hints("The keys were not changed"):
        await call.fs.mirrors.set_target(call.text("name"), target)


async def leave_out(call: Call) -> None:
    await call.fs.mirrors.leave_out(call.text("name"), _buckets(call, "leave_out"), include=_buckets(call, "include"))


async def copy_now(call: Call) -> None:
    await _require_admin(call)
    with _with_own_hints("The copy cannot begin"):
        await call.fs.mirrors.copy_now(call.text("name"))

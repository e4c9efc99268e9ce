"""A program that makes every call of doc/reference/python.md through `api`, `blocking` and `aio`.

Each call is made as that page says: awaited or not, and iterated or not.  The program takes the address of a new
cluster, and prints as JSON what each call gave in each module: the class of its result, or that of its refusal.
"""

import asyncio
import json
import re
import sys
from collections.abc import AsyncIterator
from operator import attrgetter
from pathlib import Path

import dfs
from dfs.client import aio, api, blocking
from dfs.client.backup.mirrors import Target
from dfs.client.errors import DFSError
from dfs.client.results import Pair
from dfs.client.threaded.reactor_thread import reactor_thread, wait
from dfs.protocol import messages as m
from dfs.protocol.values import Properties

PAGE = Path(dfs.__file__).parent.parent / "doc" / "reference" / "python.md"
ENTRIES = dict(re.findall(r"^### ((?:fs|file|output)\.\S+)\n\n`.* -> (.*)", PAGE.read_text(), re.MULTILINE))
"""The calls of the page, each with what it says of the result."""
HANDLES = ("Client`", "RemoteFile`", "Users`")  # results of which each module has a class of its own
TEXT = b"one\ntwo\n"


def is_offered(call, module):
    return "only in" not in ENTRIES[call] or f"only in `{module}`" in ENTRIES[call]


def ignore(*_):
    """A callback."""


async def discard(*_):
    """A callback that is awaited."""


class Caller:
    """Makes the calls through one module, in a bucket of that name.

    :ivar outcomes: of the first use of each call.
    """

    def __init__(self, module, fs):
        self.module = module
        self.fs = fs
        self.outcomes = {}

    async def __call__(self, call, /, *arguments, on=None, **options):
        """Make a call, on the client unless ``on`` is another object.  Returns its result, or None after a refusal."""
        if not is_offered(call, self.module):
            return None
        path = call.rpartition(".")[2] if on else call.removeprefix("fs.")
        try:
            result = await self._result(call, attrgetter(path)(on or self.fs)(*arguments, **options))
        except DFSError as error:
            self.outcomes.setdefault(call, f"refused: {type(error).__name__}")
            return None
        self.outcomes.setdefault(call, "handle" if ENTRIES[call].startswith(HANDLES) else type(result).__name__)
        return result

    async def _result(self, call, returned):
        entry = ENTRIES[call]
        if call == "fs.watch":  # it has no end
            return next(returned) if self.module == "blocking" else await anext(returned)
        if self.module == "blocking" or "not awaited)" in entry or f"not awaited in `{self.module}`" in entry:
            return returned
        if entry.startswith("iterator") and (self.module == "api" or call.count(".") == 1):
            assert isinstance(returned, AsyncIterator), call
            return [each async for each in returned]
        return await returned


async def files(do, box):
    local = Path(f"{do.module}.txt").absolute()
    local.write_bytes(TEXT)
    await do("fs.folders.make", box)
    await do("fs.history.configure", box, keep=3600, feed=True)
    position = (await do("fs.history.changes", box)).position
    await do("fs.upload", local, f"{box}a")
    await do("fs.watch", box, after=position)

    info = await do("fs.stat", f"{box}a")
    assert await do("fs.read", f"{box}a") == TEXT
    await do("fs.download", f"{box}a", f"{local}.copy")
    await do("fs.list", box)
    await do("fs.level", box)
    await do("fs.matching", f"{box}*")
    await do("fs.chunks", info)
    await do("fs.explain", info.file_id, 0)
    await do("fs.explain_file", info)
    await do("fs.survey", box)
    await do("fs.check", box, ignore)
    await do("fs.folders.schemes", [info])
    await do("fs.trees.has_same_bytes", str(local), info)

    await do("fs.copy", f"{box}a", f"{box}b")
    await do("fs.rename", f"{box}b", f"{box}c")
    await do("fs.compose", [f"{box}a", f"{box}c"], f"{box}d")
    await do("fs.set_properties", f"{box}d", Properties(content_type="text/plain"))
    deleted = await do("fs.delete", f"{box}c")
    await do("fs.trash", box)
    assert await do("fs.read", f"{box}c", on=await do("fs.at_deletion")) == TEXT
    await do("fs.restore", deleted.file_id)

    await do("fs.trees.upload", [Pair(str(local), f"{box}tree/a")], ignore)
    await do("fs.trees.download", f"{box}tree/", f"{local}.tree", ignore)
    await do("fs.sync", f"{local}.tree", f"dfs:{box}synced")
    await do("fs.trees.rename", f"{box}tree/", f"{box}moved/", ignore)
    await do("fs.trees.delete", f"{box}moved/", ignore)
    await do("fs.each", lambda client, name: client.stat(name), [f"{box}a"])
    await do("fs.import_from", "no address")


async def open_files(do, box):
    file = await do("fs.open", f"{box}a")
    assert await do("file.readline", on=file) == b"one\n"
    assert await do("file.read_range", 1, 2, on=file) == b"ne"
    assert await do("file.tell", on=file) == 4
    assert await do("file.read_some", 1, on=file) == b"t"
    await do("file.seek", 0, on=file)
    assert await do("file.read", on=file) == TEXT
    await do("file.stream", discard, on=file)
    await do("file.stream_pieces", discard, on=file)
    await do("fs.reopen", getattr(file, "state", None))
    await do("file.close", on=file)

    for ending in ("output.commit", "output.close", "output.discard"):
        output = await do("fs.create", f"{box}{ending}")
        await do("output.write", TEXT, on=output)
        await do(ending, on=output)


async def multipart(do, box):
    upload = await do("fs.multipart.begin", f"{box}parts")
    await do("fs.multipart.get", upload.name, upload.upload_id)
    await do("fs.multipart.list", box)
    await do("fs.multipart.upload_part", upload, 1, TEXT)
    await do("fs.multipart.copy_part", upload, 2, m.Source(f"{box}a"))
    info = await do("fs.multipart.complete", upload, await do("fs.multipart.parts", upload))
    await do("fs.multipart.part_range", info, 1)
    await do("fs.multipart.compose", [m.Source(f"{box}a")], f"{box}composed", 0, None)
    await do("fs.multipart.unshare", f"{box}composed")
    await do("fs.multipart.abort", await do("fs.multipart.begin", f"{box}dropped"))


async def folders(do, box):
    await do("fs.folders.page", box)
    await do("fs.folders.exists", box)
    former = (await do("fs.folders.info", box)).settings.properties or Properties()
    await do("fs.folders.set_properties", box, former.changed({"key": "value"}), former)
    await do("fs.folders.set_cors", box, await do("fs.folders.cors", box))
    await do("fs.folders.set_tags", box, await do("fs.folders.tags", box))
    await do("fs.folders.set_expiry", box, await do("fs.folders.expiry", box))
    await do("fs.folders.drop_slashes", box)
    await do("fs.folders.usage", box)
    await do("fs.folders.set_quota", box, None)
    await do("fs.folders.redundancy", box)
    await do("fs.folders.set_redundancy", box, None)
    await do("fs.folders.coding")

    await do("fs.folders.make", f"{box}empty")
    await do("fs.folders.right_holders", f"{box}empty")
    await do("fs.folders.rename", f"{box}empty", f"{box}renamed")
    await do("fs.folders.remove", f"{box}renamed")
    await do("fs.folders.remove_emptied", box)


async def history(do, box):
    await do("fs.history.create_snapshot", box, "before")
    moment = await do("fs.history.moment", box, "before")
    await do("fs.upload", b"new", f"{box}a", replace=True)
    assert await do("fs.read", f"{box}a", on=await do("fs.at", moment)) == TEXT
    await do("fs.history.former", f"{box}a")
    await do("fs.history.versions", f"{box}a")
    await do("fs.history.diff", box, moment)
    await do("fs.history.removed_folders", box, moment)
    await do("fs.history.undo", box, moment)

    await do("fs.history.snapshots", box)
    await do("fs.history.delete_snapshot", box, "before")
    await do("fs.history.drop_moment", box, "now")
    await do("fs.history.drop", box)
    await do("fs.history.use_default", box)
    await do("fs.history.empty_trash", box)


async def versions(do, box):
    box = f"versions-of-{box}"
    await do("fs.folders.make", box)
    await do("fs.versions.enable", box)
    await do("fs.versions.suspend", box)
    await do("fs.versions.enable", box)
    first = await do("fs.versions.id_of", (await do("fs.upload", TEXT, f"{box}a")).file_id)
    marker = await do("fs.versions.delete", f"{box}a")
    assert await do("fs.read", f"{box}a", on=await do("fs.at_version", first)) == TEXT
    await do("fs.versions.page", box)
    _, older = await do("fs.versions.list", f"{box}a")
    await do("fs.versions.set_tags", older.name, first, Properties(), Properties())

    await do("fs.versions.set_locking", box)
    await do("fs.versions.set_lock", older.name, first, legal_hold=False)
    await do("fs.history.create_snapshot", box, "locked")
    await do("fs.history.lock_snapshot", box, "locked", legal_hold=False)
    await do("fs.versions.erase_older", older)
    await do("fs.versions.erase", marker.name, marker.version_id)


async def mirrors(do, box):
    name, copy = do.module, str(Path(f"{do.module}.backup").absolute())
    Path(copy).mkdir()
    await do("fs.mirrors.add", name, box)
    await do("fs.mirrors.accept", name, plain=True)
    await do("fs.mirrors.list")
    await do("fs.mirrors.unprotected")
    await do("fs.mirrors.exempt", box)
    await do("fs.mirrors.target", name)
    await do("fs.mirrors.confirm", name, always=True)
    await do("fs.mirrors.remove", name)

    key = await do("fs.mirrors.new_key")
    await do("fs.mirrors.add_all", name, key=key)
    await do("fs.mirrors.keyed_mirror")
    await do("fs.mirrors.check_new_name", "other")
    await do("fs.mirrors.leave_out", name, [box])
    await do("fs.mirrors.copy_now", name)
    await do("fs.mirrors.test_target", Target("no address"))
    await do("fs.mirrors.set_target", name, Target("no address"))
    await do("fs.mirrors.set_up", "other", Target("no address"))
    await do("fs.mirrors.remove", name)

    await do("fs.mirrors.run", name, copy)
    await do("fs.mirrors.check", name, copy)
    await do("fs.mirrors.prune", name, copy, ignore)
    await do("fs.mirrors.times", copy)
    await do("fs.mirrors.try_restore", copy)
    await do("fs.mirrors.restore", copy, f"restored-{box}")
    await do("fs.mirrors.restore_lost", copy)
    await do("fs.mirrors.restore_all", copy)


async def users(do, box):
    name = do.module
    await do("fs.users.whoami")
    await do("fs.users.set_policy", name, [f"{box}:read"])
    await do("fs.users.policies")
    await do("fs.users.policy", name)
    await do("fs.users.add", name, [f"{box}:read"])
    await do("fs.users.change", name, [f"{box}:all"])
    await do("fs.users.new_key", name, s3_keys=(f"{name}-key", "a long secret"))
    await do("fs.users.has_secret", f"{name}-key", "a long secret")
    await do("fs.users.whose", name)
    await do("fs.users.why", "s3:GetObject", f"{box}a", user=name)
    await do("fs.users.list")
    (account,) = await do("fs.users.list", on=await do("fs.users.only", name))
    assert account == await do("fs.users.get", name)

    key = account.keys[0]
    await do("fs.users.change_key", name, key, await do("fs.users.key_settings", key))
    await do("fs.users.set_terms", name, account.terms, account.terms)
    await do("fs.users.change_terms", name, attach=[name])
    await do("fs.users.enable", name)
    await do("fs.users.change_group", name, create=True)
    await do("fs.users.groups")
    await do("fs.users.group", name)
    await do("fs.users.remove_group", name)
    await do("fs.users.revoke", name)
    await do("fs.users.remove", name)
    await do("fs.users.remove_policy", name)

    await do("fs.users.temporary_key")
    await do("fs.users.protect")
    await do("fs.users.guests")
    await do("fs.users.set_public", box, 0)
    await do("fs.users.public")
    await do("fs.users.audit", name)
    await do("fs.providers.add", name, "no address", "", [])
    await do("fs.providers.list")
    await do("fs.providers.revoke", name)
    await do("fs.providers.remove", name)


async def notifications(do, box):
    await do("fs.notify.test")
    await do("fs.notify.send", "hello")
    await do("fs.notify.add", "true", command=True)
    (delivery,) = (await do("fs.notify.list")).deliveries
    await do("fs.notify.remove", delivery.target)
    await do("fs.notify.set_rules", box, await do("fs.notify.rules", box))
    await do("fs.notify.skip", "nobody", m.EventId(1, 0, "a"))


async def cluster(do, box):
    for call in ("health", "status", "overview", "space", "trends", "gateways", "authority", "snapshot"):
        await do(f"fs.monitor.{call}")
    for call in ("status", "cluster_time_ms", "backups.state", "backups.make"):
        await do(f"fs.{call}")
    for call in ("cluster_time_ms", "redundancy", "events"):
        await do(f"fs.operator.{call}")
    (node,) = await do("fs.operator.nodes")
    await do("fs.operator.change", node.name, m.NodeChange.MAINTENANCE, 60, dry_run=True)
    await do("fs.operator.rebalance", m.RebalanceAction.LOOK)
    await do("fs.operator.require_encryption", False)

    (member,) = (await do("fs.membership.members")).members
    await do("fs.membership.let_in", member.name, member.address)
    for call in ("caught_up", "promote", "transfer", "remove"):
        await do(f"fs.membership.{call}", member.name)

    await do("fs.obstacle", 1.0)
    await do("fs.with_patience", 1.0)
    await do("fs.fenced_by", 1)
    await do("fs.change_login", getattr(do.fs, "login", None))
    await do("fs.close")


async def story(module, fs):
    do = Caller(module, fs)
    for chapter in (files, open_files, multipart, folders, history, versions, mirrors, users, notifications, cluster):
        await chapter(do, f"{module}/")
    return do.outcomes


def main(meta):
    with blocking.connect(meta) as fs:
        fs.folders.set_redundancy("", "1")
    thread = reactor_thread()

    async def on_twisted():
        return await story("api", api.connect(meta, thread.reactor))

    outcomes = {
        "api": wait(thread.begin(on_twisted)),
        "blocking": asyncio.run(story("blocking", blocking.connect(meta))),  # it awaits nothing of asyncio's
        "aio": asyncio.run(story("aio", aio.connect(meta))),
    }
    sys.stdout.write(json.dumps(outcomes))


if __name__ == "__main__":
    main(sys.argv[1])

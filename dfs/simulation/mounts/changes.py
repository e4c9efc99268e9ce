"""The changes of a seed, one at a time: the calls of an S3 gateway, those of an admin, and those on a mount."""

import json
import stat as modes
from collections import Counter
from collections.abc import Awaitable, Iterable, Mapping
from itertools import count
from typing import Any

from attrs import evolve

from dfs.client.api import Client
from dfs.client.iam.public import exact_public
from dfs.metaserver.tables.name_row import MAX_COPY
from dfs.protocol.messages import PublicPolicy
from dfs.protocol.values import Properties
from dfs.simulation.mounts.kernel import Kernel, Stat
from dfs.simulation.mounts.model import BUCKETS, FOLDER, SHARED, Model, Rights, content_of
from dfs.simulation.world.dice import Dice

USER = "restricted"
LASTING = (*BUCKETS, SHARED)
MOVABLE = "one/d/", "one/e/", "one/shared/d/", "two/d/"
"""The folders that come and go, and that are renamed to each other."""
FOLDERS = (*LASTING, *MOVABLE, *(f"{folder}sub/" for folder in MOVABLE))
PARTS = "f", "g", "h"
FILES = tuple(folder + part for folder in FOLDERS for part in PARTS)
OWN_FILES = tuple(folder + part for folder in LASTING for part in PARTS)
"""Those that the mount changes.  In any other folder it might add a marker first, which is a change of its own."""
GRANTS = (
    Rights(("",), ("",)),
    Rights(("",), ("two/",)),
    Rights(BUCKETS, BUCKETS),
    Rights(BUCKETS, (SHARED,)),
    Rights(("two/",), BUCKETS),
    Rights((SHARED, "two/"), (SHARED,)),
)


def rules_of(rights: Rights) -> list[str]:
    return [*(f"{each}:list" for each in rights.lists), *(f"{each}:read" for each in rights.reads)]


def _policy_of(rights: Rights) -> PublicPolicy:
    """The policy of the bucket ``one``, which has the denials."""
    denied = [("s3:ListBucket", "one")] * len(rights.denied_lists)
    denied += [("s3:GetObject", f"{each}*") for each in rights.denied_reads]
    condition = {"StringEquals": {"aws:username": USER}}
    statements = [
        {"Effect": "Deny", "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::{on}", "Condition": condition}
        for action, on in denied
    ]
    document = {"Version": "2012-10-17", "Statement": statements}
    return exact_public(json.dumps(document).encode(), "one") if statements else PublicPolicy()


def first_names(dice: Dice, large: int) -> dict[str, Stat]:
    """The names at the start.  One folder has ``large`` further files."""
    names = dict.fromkeys(LASTING, FOLDER)
    chosen = [name for name in FILES if not name.startswith(MOVABLE[1]) and dice.chance(0.6)]
    names |= {name: Stat(False, size, 0o644) for size, name in enumerate(chosen, 1)}
    return names | {f"{MOVABLE[0]}{number:03}": Stat(False, 0, 0o644) for number in range(large)}


class Changes:
    """Makes changes, and tells the model of them.  A change that fails ends the run, because it waits long enough."""

    def __init__(self, dice: Dice, model: Model, writer: Client, mount: Kernel, operations: Counter[str]) -> None:
        self._dice = dice
        self._model = model
        self._writer = writer
        self._mount = mount
        self._operations = operations
        self._sizes = count(len(FILES) + 1)

    async def make_one(self) -> None:
        choices = (
            (self._put, 5),
            (self._delete, 2),
            (self._set_properties, 3),
            (self._toggle_marker, 1),
            (self._rename, 2),
            (self._rename_folder, 2),
            (self._grant, 1),
            (self._deny, 1),
            (self._on_mount, 4),
        )
        await self._dice.weighted(choices)()

    async def _make(
        self, what: str, call: Awaitable[Any], changed: Mapping[str, Stat | None], rights: Rights | None = None
    ) -> None:
        names = {name: stat for name, stat in {**self._model.names, **changed}.items() if stat is not None}
        with self._model.changing(names, rights or self._model.rights):
            await call
        self._operations[what] += 1

    def _stored(self, names: Iterable[str]) -> str | None:
        """One of these names that exists."""
        found = [name for name in names if name in self._model.names]
        return self._dice.pick(found) if found else None

    def _below(self, folder: str) -> list[str]:
        return [name for name in self._model.names if name.startswith(folder)]

    def _mode(self) -> int:
        return 0o700 + self._dice.below(0o100)

    def _properties(self, mode: int) -> Properties:
        """Some make a record too long for the copy in its name's row."""
        return Properties(mode=mode).changed({"x-amz-meta-note": "n" * MAX_COPY} if self._dice.chance(0.6) else {})

    async def _put(self) -> None:
        name = self._dice.pick(FILES)
        stat = Stat(False, next(self._sizes), self._mode())
        properties = self._properties(stat.mode)
        call = self._writer.upload(content_of(stat.size), name, replication=1, replace=True, properties=properties)
        await self._make("put", call, {name: stat})

    async def _delete(self) -> None:
        if name := self._stored(FILES):
            await self._make("delete", self._writer.delete(name), {name: None})

    async def _set_properties(self) -> None:
        if name := self._stored(FILES + FOLDERS):
            stat = self._model.names[name]._replace(mode=self._mode())
            await self._make("properties", self._writer.set_properties(name, self._properties(stat.mode)), {name: stat})

    async def _toggle_marker(self) -> None:
        name = self._dice.pick(FOLDERS[len(LASTING) :])
        if name in self._model.names:
            await self._make("marker", self._writer.delete(name), {name: None})
        else:
            await self._make("marker", self._writer.folders.make(name), {name: FOLDER})

    async def _rename(self) -> None:
        target = self._dice.pick(FILES)
        if (name := self._stored(FILES)) and name != target:
            changed = {name: None, target: self._model.names[name]}
            await self._make("rename", self._writer.rename(name, target, replace=True), changed)

    async def _rename_folder(self) -> None:
        """Rename one of the fuller folders to the emptiest, whose names are deleted first."""
        target, *_, second, first = sorted(self._dice.shuffled(MOVABLE), key=lambda each: len(self._below(each)))
        for name in self._below(target):
            await self._make("delete", self._writer.delete(name), {name: None})
        folder = self._dice.pick([first, first, second])
        if not (moved := self._below(folder)):
            return
        names = self._model.names
        changed = dict.fromkeys(moved) | {target + name.removeprefix(folder): names[name] for name in moved}
        what = "rename of a folder" if len(moved) < len(FILES) else "rename of a large folder"
        await self._make(what, self._writer.folders.rename(folder, target, exclusive=True), changed)

    async def _grant(self) -> None:
        grant = self._dice.pick(GRANTS)
        rights = evolve(self._model.rights, lists=grant.lists, reads=grant.reads)
        await self._make("rights", self._writer.users.change(USER, rules_of(rights)), {}, rights)

    async def _deny(self) -> None:
        lists, reads = self._dice.pick([((), ()), ((), ()), (("one/",), ()), ((), ("one/",)), ((), ("one/d/",))])
        rights = evolve(self._model.rights, denied_lists=lists, denied_reads=reads)
        await self._make("deny", self._writer.users.set_public_policy("one/", _policy_of(rights)), {}, rights)

    async def _on_mount(self) -> None:
        mount = self._mount
        name, target = self._dice.shuffled(OWN_FILES)[:2]
        stat = self._model.names.get(name)
        mode = self._mode()
        folder = self._dice.pick(MOVABLE)

        async def synced(call: Awaitable[None]) -> None:
            """With --write-back only this acknowledges a change."""
            await call
            await mount.sync(name.rpartition("/")[0])

        if not self._below(folder):
            call = mount.make(folder[:-1], modes.S_IFDIR | mode)
            await self._make("mkdir", synced(call), {folder: Stat(True, 0, mode)})
        elif stat is None:
            await self._make("mknod", synced(mount.make(name, modes.S_IFREG | mode)), {name: Stat(False, 0, mode)})
        elif self._dice.chance(0.3):
            await self._make("unlink", synced(mount.unlink(name)), {name: None})
        elif self._dice.chance(0.5):
            await self._make("mv", synced(mount.rename(name, target)), {name: None, target: stat})
        else:
            await self._make("chmod", synced(mount.chmod(name, mode)), {name: stat._replace(mode=mode)})

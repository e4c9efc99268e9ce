"""Saves the settings of a top folder in a mirror's state, and gives them to the folder that is restored or promoted.

The table in dfs.client.sync.bucket_settings says which are carried, and which are only named.
"""

from typing import Any

from attrs import Factory, asdict, define

from dfs.client.base import BaseClient
from dfs.client.errors import FileExists, PreconditionFailed
from dfs.client.sync.bucket_settings import LOCKING, SETTINGS, CannotSet, Fate, Stored
from dfs.client.sync.exposure import Exposure
from dfs.health.words import shell_word
from dfs.protocol import messages as m
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.values import Properties


@define
class NotApplied:
    """The settings that a restore did not set, by title: those ``left`` to an admin, and those for which the folder has
    its ``own`` value.
    """

    left: list[str] = Factory(list)
    own: list[str] = Factory(list)


def _as_json(rule: dict[str, Any]) -> dict[str, Any]:
    return rule | {"filter": rule["filter"] | {"tags": {tag["key"]: tag["value"] for tag in rule["filter"]["tags"]}}}


def _rule(saved: dict[str, Any], folder: str) -> m.ExpiryRule:
    if only := saved.get("filter"):
        only = m.ExpiryFilter.of(only["tags"].items(), only["larger_than"], only["smaller_than"])
    return m.ExpiryRule(**saved | {"prefix": folder + saved["prefix"].partition("/")[2], "filter": only})


def _named(stored: Stored) -> list[str]:
    return [row.title for row in SETTINGS if row.mirror is Fate.NAMED and row.get(stored) is not None]


async def settings_of(client: BaseClient, folder: str) -> dict[str, Any]:
    return as_document(await Stored.read(client, folder), folder)


def as_document(stored: Stored, folder: str) -> dict[str, Any]:
    """A folder's settings as a JSON document.  Older releases read it too, so no key may change its meaning."""
    found = stored.settings
    rules = [asdict(rule) for rule in stored.expiry]
    return {
        "quota": stored.quota,
        "expiry": [{key: rule[key] for key in rule if key != "filter"} for rule in rules if not rule["filter"]],
        "filtered_expiry": [_as_json(rule) for rule in rules if rule["filter"]],  # older versions do not read this
        "versioning": found.versioning is m.Versioning.ENABLED,
        "versioning_suspended": found.versioning is m.Versioning.SUSPENDED,
        "window_ms": found.history.window_ms,
        "schedules": [{"every_ms": each.every_ms, "count": each.count} for each in found.history.schedules],
        "feed": found.history.feed,
        "window_off": found.history.is_window_off,
        "schedules_off": found.history.are_schedules_off,
        "properties": {each.key: each.value for each in stored.properties.own},
        "public_block": int(found.public.block),
        "exposure": asdict(Exposure.of(found.public, folder)),
        "exempt": found.is_exempt,
        "others": _named(stored),
    }


def _carried(saved: dict[str, Any], folder: str) -> Stored:
    """Read the settings in a document of :func:`as_document`, with the prefixes of their rules moved to this folder."""
    versioning = m.Versioning.OFF
    if saved.get("versioning"):
        versioning = m.Versioning.ENABLED
    elif saved.get("versioning_suspended"):
        versioning = m.Versioning.SUSPENDED

    schedules = tuple(m.Schedule(**each) for each in saved.get("schedules", ()))
    settings = m.FolderSettings(
        properties=Properties().changed(saved.get("properties", {})),
        public=m.Public(block=saved.get("public_block", 0)),
        history=m.HistorySettings(
            saved.get("window_ms", 0),
            schedules,
            saved.get("feed", False),
            saved.get("window_off", False),
            saved.get("schedules_off", False),
        ),
        versioning=versioning,
        is_exempt=saved.get("exempt", False),
    )
    rules = (*saved.get("expiry", ()), *saved.get("filtered_expiry", ()))
    return Stored(settings, saved.get("quota"), tuple(_rule(each, folder) for each in rules))


async def check_exposure(
    client: BaseClient, prefix: str, saved: dict[str, Any], base: str = "", only: str = ""
) -> None:
    """Raises FileExists if strangers might do more with files below ``prefix`` than in the folder that was saved.

    :param base: the files come from below this path of that folder.
    :param only: just this file or folder of them.
    """
    folder = top_folder(prefix)
    public = (await client.folders.info(folder)).settings.public
    exposure = Exposure(**saved.get("exposure", {}))
    is_as_before = prefix == folder + base and not exposure.is_exceeded_by(public, folder)
    if not is_as_before and exposure.below(base + only).is_exceeded_by(public, prefix + only):
        message = f"{prefix} may be more public than the mirrored folder was, so nothing is restored into it"
        raise FileExists(
            message, f"name another folder, or make it private with `dfs public {shell_word(folder)} --off`"
        )


def had_locks(saved: dict[str, Any]) -> bool:
    """Whether the folder that was saved had object lock.  A mirror does not copy the locks of its files."""
    return LOCKING.title in saved.get("others", ())


async def check_default_lock(client: BaseClient, prefix: str) -> None:
    """Raises PreconditionFailed unless each new file below ``prefix`` gets a lock."""
    folder = top_folder(prefix)
    locking = (await client.folders.info(folder)).settings.locking
    if locking is None or not locking.mode:
        message = f"the mirrored folder had object lock, but in {prefix} any writer could erase the restored files"
        word = shell_word(folder)
        commands = f"`dfs mkdir {word}` and `dfs lock enable {word} --mode governance --for AGE`"
        raise PreconditionFailed(message, f"lock them as they arrive with {commands}, or add --without-locks")


async def apply_settings(client: BaseClient, folder: str, saved: dict[str, Any]) -> NotApplied:
    """Give a top folder those of the saved settings that it does not have yet."""
    own = await Stored.read(client, folder)
    carried = _carried(saved, folder)
    own_named = _named(own)
    rest = NotApplied(left=[title for title in saved.get("others", ()) if title not in own_named])

    for row in SETTINGS:
        wanted = row.get(carried)
        if row.mirror is not Fate.CARRIED or wanted is None or wanted == row.get(own):
            continue
        if row.get(own) is not None:
            rest.own.append(row.title)
            continue
        assert row.set is not None
        try:
            await row.set(client, folder, wanted)
        except CannotSet:
            rest.left.append(row.title)
    return rest

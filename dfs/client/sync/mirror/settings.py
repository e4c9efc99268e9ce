"""The settings of a top folder as the state of a mirror keeps them, and how another folder gets them."""

from __future__ import annotations

from typing import Any

from attrs import asdict

from dfs.client.base import BaseClient
from dfs.protocol import messages as m
from dfs.protocol.values import Properties

EXPIRY = ("expiry", "filtered_expiry")


def _as_json(rule: dict[str, Any]) -> dict[str, Any]:
    return rule | {"filter": rule["filter"] | {"tags": {tag["key"]: tag["value"] for tag in rule["filter"]["tags"]}}}


def _rule(saved: dict[str, Any], folder: str) -> m.ExpiryRule:
    if only := saved.get("filter"):
        only = m.ExpiryFilter.of(only["tags"].items(), only["larger_than"], only["smaller_than"])
    return m.ExpiryRule(**saved | {"prefix": folder + saved["prefix"].partition("/")[2], "filter": only})


async def settings_of(client: BaseClient, folder: str) -> dict[str, Any]:
    """A folder's settings as a JSON document.  This needs only the rights to read and list."""
    found = (await client.folders.info(folder)).settings
    quotas = [each.quota async for each in client.folders.usage(folder) if each.folder == folder]
    others = {"object lock": found.locking, "public access": found.public != m.Public(), "redundancy": found.policy}
    rules = [asdict(rule) for rule in await client.folders.expiry(folder)]
    return {
        "quota": next(iter(quotas), None),
        "expiry": [{key: rule[key] for key in rule if key != "filter"} for rule in rules if not rule["filter"]],
        "filtered_expiry": [_as_json(rule) for rule in rules if rule["filter"]],  # older versions do not read this
        "versioning": found.versioning is m.Versioning.ENABLED,
        "window_ms": found.history.window_ms,
        "schedules": [{"every_ms": each.every_ms, "count": each.count} for each in found.history.schedules],
        "properties": {each.key: each.value for each in (found.properties or Properties()).own},
        "others": [title for title, is_set in others.items() if is_set],
    }


async def apply_settings(client: BaseClient, folder: str, saved: dict[str, Any]) -> list[str]:
    """Give a top folder those of the saved settings that it does not have yet.

    Returns the titles of those that are left to an admin.  A lock cannot be taken back, public access must be meant,
    and the redundancy depends on the disks."""
    own = await settings_of(client, folder)
    wanted = {key: value for key, value in saved.items() if value and not own.get(key)}
    if own["quota"] is None and saved.get("quota") is not None:
        await client.folders.set_quota(folder, saved["quota"])
    rules = [_rule(rule, folder) for key in EXPIRY for rule in wanted.get(key, ())]
    if rules and not any(own[key] for key in EXPIRY):
        await client.folders.set_expiry(folder, rules)
    if "versioning" in wanted:
        await client.versions.enable(folder)
    if "window_ms" in wanted:
        await client.history.configure(folder, keep=wanted["window_ms"] / 1000)
    if "schedules" in wanted:
        await client.history.configure(folder, schedules=[m.Schedule(**each) for each in wanted["schedules"]])
    if "properties" in wanted:
        former = (await client.folders.info(folder)).settings.properties or Properties()
        await client.folders.set_properties(folder, former.changed(wanted["properties"]), former)
    return [title for title in saved.get("others", ()) if title not in own["others"]]

"""The settings of a bucket: how each is read at the source, and how it is read and made here.

A value is None where nothing is set.  Values of both sides are in the terms of dfs, so they can be compared.
"""

from __future__ import annotations

import json
import re
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, ClassVar, Generic, TypeVar
from xml.etree.ElementTree import Element

from attrs import evolve, frozen

from dfs.client import event_rules
from dfs.client.admin.users import show_rule
from dfs.client.base import BaseClient
from dfs.client.cors import ELEMENTS, OPEN_CORS, CorsRule
from dfs.client.errors import BadRequest, FileNotFound
from dfs.client.expiry import with_ids
from dfs.client.health.words import count
from dfs.client.iam.public import nearest_public
from dfs.client.lifecycle import DAY_MS, rule_from_xml
from dfs.client.s3_metadata import DROPS_SLASHES
from dfs.client.sync.bucket import UNSUPPORTED, Bucket
from dfs.client.sync.importing.listing import MODES, BadAnswer, parse_xml
from dfs.protocol.messages import EventRule, ExpiryRule, FolderSettings, Locking, Rule, Versioning
from dfs.protocol.messages.events import MAX_EVENT_RULES
from dfs.protocol.messages.folders import MAX_RULES
from dfs.protocol.messages.permits import Statement
from dfs.protocol.messages.public import PublicPolicy, merged
from dfs.runtime.units import format_size

T = TypeVar("T")

ADMIN_API = "/minio/admin/v3/"
MAX_LENGTH = 1 << 20  # of one setting's document
PERIODS = {"Days": DAY_MS, "Years": DAY_MS * 1461 // 4}


@frozen
class Setting(ABC, Generic[T]):
    """
    A bucket setting that an import copies.

    :cvar is_late: it could get in the way of the first copy, so it is made after that.
    :cvar is_harmful: it would delete or publish files that the folder has of its own.
    :ivar left_out: is told of each part that dfs cannot express.
    """

    name: ClassVar[str]
    is_late: ClassVar[bool] = False
    is_harmful: ClassVar[bool] = False

    bucket: Bucket
    client: BaseClient
    left_out: Callable[[str], None]

    @abstractmethod
    async def there(self) -> T | None:
        """The setting's value at the source."""

    @abstractmethod
    async def here(self) -> T | None:
        """The setting's value in dfs.  The folder must exist."""

    @abstractmethod
    async def set(self, value: T | None) -> None: ...

    @abstractmethod
    def describe(self, value: T) -> str: ...

    def is_implied(self, value: T | None) -> bool:
        """Whether the value is only the source's default, and so yields to what is set here."""
        return False

    @property
    def folder(self) -> str:
        return f"{self.bucket.name}/"

    async def _settings(self) -> FolderSettings:
        return (await self.client.folders.info(self.folder)).settings

    async def _get(self, query: dict[str, str], path: str = "") -> bytes:
        """Fetch the setting's document from the source.  Empty if the bucket or the service has no such setting."""
        try:
            return await self.bucket.service.document(self.bucket.name, query, MAX_LENGTH, path)
        except (FileNotFound, *UNSUPPORTED):
            return b""

    async def _xml(self, resource: str) -> Element:
        return parse_xml(await self._get({resource: ""}) or b"<None/>")


class VersioningSetting(Setting[Versioning]):
    name = "versioning"

    async def there(self) -> Versioning | None:
        found = await self._xml("versioning")
        if found.find("ExcludedPrefixes") is not None or found.findtext("ExcludeFolders") == "true":
            self.left_out("the exceptions from versioning; a lifecycle rule can erase the older versions of a prefix")
        if found.findtext("MfaDelete") == "Enabled":
            self.left_out("MFA delete; object lock protects versions")
        return {"Enabled": Versioning.ENABLED, "Suspended": Versioning.SUSPENDED}.get(found.findtext("Status", ""))

    async def here(self) -> Versioning | None:
        return (await self._settings()).versioning or None

    async def set(self, value: Versioning | None) -> None:
        versions = self.client.versions
        await (versions.enable if value is Versioning.ENABLED else versions.suspend)(self.folder)

    def describe(self, value: Versioning) -> str:
        return value.name.lower()


class LockSetting(Setting[Locking]):
    name = "locking"

    async def there(self) -> Locking | None:
        found = await self._xml("object-lock")
        if found.findtext("ObjectLockEnabled") != "Enabled":
            return None
        if not (given := {each.tag: each.text or "" for each in found.iterfind("Rule/DefaultRetention/*")}):
            return Locking()
        numbers = {unit: given.get(unit, "0") for unit in PERIODS}
        if given.get("Mode") not in MODES or not all(re.fullmatch("[0-9]{1,6}", each) for each in numbers.values()):
            raise BadAnswer("the default retention of the source cannot be understood")
        return Locking(MODES[given["Mode"]], sum(int(number) * PERIODS[unit] for unit, number in numbers.items()))

    async def here(self) -> Locking | None:
        found = (await self._settings()).locking
        return found and Locking(found.mode, found.default_ms)

    async def set(self, value: Locking | None) -> None:
        wanted, former = value or Locking(), (await self._settings()).locking or Locking()
        longest_ms = max(former.longest_ms, wanted.default_ms)
        await self.client.versions.set_locking(self.folder, evolve(wanted, longest_ms=longest_ms))

    def describe(self, value: Locking) -> str:
        days = count(value.default_ms // DAY_MS, "day")
        return f"{value.mode.name.lower()} mode for {days} by default" if value.mode else "enabled"


class LifecycleSetting(Setting[tuple[ExpiryRule, ...]]):
    name, is_late, is_harmful = "lifecycle", True, True

    async def there(self) -> tuple[ExpiryRule, ...] | None:
        rules = []
        for number, rule in enumerate((await self._xml("lifecycle")).iterfind("Rule"), 1):
            try:
                rules.append(rule_from_xml(rule, self.folder))
            except BadRequest as error:
                self.left_out(f"the lifecycle rule {rule.findtext('ID') or number}: {error.message}")
        for each in rules[MAX_RULES:]:
            self.left_out(f"the lifecycle rule {each.name}: a bucket has at most {MAX_RULES}")
        return tuple(with_ids(rules[:MAX_RULES])) or None

    async def here(self) -> tuple[ExpiryRule, ...] | None:
        return await self.client.folders.expiry(self.folder) or None

    async def set(self, value: tuple[ExpiryRule, ...] | None) -> None:
        await self.client.folders.set_expiry(self.folder, value or ())

    def describe(self, value: tuple[ExpiryRule, ...]) -> str:
        return count(len(value), "rule")


Granted = tuple[Rule | Statement, ...]


class PolicySetting(Setting[Granted]):
    """The bucket policy.  Its text is not kept, because MinIO sends it in another order each time."""

    name, is_harmful = "policy", True

    async def there(self) -> Granted | None:
        if not (text := await self._get({"policy": ""})):
            return None
        policy, omissions = nearest_public(text, self.bucket.name)
        for sentence in omissions:
            self.left_out(f"of its policy, {sentence}")
        return policy.statements or merged(policy.rules) or None

    async def here(self) -> Granted | None:
        policy = (await self._settings()).public.policy
        return policy.statements or merged(policy.rules) or None

    async def set(self, value: Granted | None) -> None:
        rules = tuple(each for each in value or () if isinstance(each, Rule))
        statements = tuple(each for each in value or () if isinstance(each, Statement))
        await self.client.users.set_public_policy(self.folder, PublicPolicy(rules, statements=statements))

    def describe(self, value: Granted) -> str:
        rules = [show_rule(each) for each in value if isinstance(each, Rule)]
        return f"anyone has the rights {' '.join(rules)}" if rules else count(len(value), "statement")


class QuotaSetting(Setting[int]):
    name, is_late = "quota", True

    async def there(self) -> int | None:
        if not self.bucket.service.is_minio:
            return None
        text = await self._get({"bucket": self.bucket.name}, f"{ADMIN_API}get-bucket-quota")
        try:
            found = json.loads(text or "{}")
            size = min(max(0, int(found.get("size") or found.get("quota") or 0)), (1 << 63) - 1)
        except (ValueError, TypeError, AttributeError, OverflowError, RecursionError):
            raise BadAnswer("the quota of the source cannot be understood") from None
        if size and found.get("quotatype") == "fifo":
            self.left_out("the quota that deletes the oldest objects; `dfs expire` deletes by age")
            return None
        return size or None

    async def here(self) -> int | None:
        return await anext((each.quota async for each in self.client.folders.usage(self.folder)), None)

    async def set(self, value: int | None) -> None:
        await self.client.folders.set_quota(self.folder, value)

    def describe(self, value: int) -> str:
        return format_size(value)


class CorsSetting(Setting[tuple[CorsRule, ...]]):
    name = "CORS"

    async def there(self) -> tuple[CorsRule, ...] | None:
        rules = tuple(
            CorsRule.from_elements({tag: [each.text for each in rule.iterfind(tag) if each.text] for tag in ELEMENTS})
            for rule in (await self._xml("cors")).iterfind("CORSRule")
        )
        if rules or not self.bucket.service.is_minio:
            return rules or None
        if self.bucket.service.allows_any_origin:
            return OPEN_CORS
        self.left_out("CORS, because MinIO does not tell which origins it allows; name them with `dfs cors`")
        return None

    async def here(self) -> tuple[CorsRule, ...] | None:
        return await self.client.folders.cors(self.folder) or None

    async def set(self, value: tuple[CorsRule, ...] | None) -> None:
        await self.client.folders.set_cors(self.folder, value or ())

    def is_implied(self, value: tuple[CorsRule, ...] | None) -> bool:
        return value is OPEN_CORS

    def describe(self, value: tuple[CorsRule, ...]) -> str:
        return "every origin, as MinIO allows by default" if value is OPEN_CORS else count(len(value), "rule")


class TagSetting(Setting[dict[str, str]]):
    name = "tags"

    async def there(self) -> dict[str, str] | None:
        tags = (await self._xml("tagging")).iterfind("TagSet/Tag")
        return dict(sorted((tag.findtext("Key", ""), tag.findtext("Value", "")) for tag in tags)) or None

    async def here(self) -> dict[str, str] | None:
        return await self.client.folders.tags(self.folder) or None

    async def set(self, value: dict[str, str] | None) -> None:
        await self.client.folders.set_tags(self.folder, value or {})

    def describe(self, value: dict[str, str]) -> str:
        return ", ".join(f"{key}={text}" for key, text in value.items())


class SlashSetting(Setting[bool]):
    """MinIO stores ``/a//b`` as ``a/b``, and nobody can see which applications rely on that."""

    name = "slashes"

    async def there(self) -> bool | None:
        if not self.bucket.service.is_minio:
            return None
        if not await self.here() and await self.client.folders.exists(f"{self.folder}/"):
            self.left_out("dropping the slash before a key, because dfs has such names there; rename them")
            return None
        return True

    async def here(self) -> bool | None:
        properties = (await self._settings()).properties
        return bool(properties and properties.get(DROPS_SLASHES)) or None

    async def set(self, value: bool | None) -> None:
        await self.client.folders.drop_slashes(self.folder, bool(value))

    def describe(self, value: bool) -> str:
        return "the key /a means a, as at MinIO"


class NotificationSetting(Setting[tuple[EventRule, ...]]):
    """The rules whose webhooks dfs has under the same names.  The source does not give out their tokens."""

    name, is_late = "notifications", True

    async def there(self) -> tuple[EventRule, ...] | None:
        rules = []
        for number, element in enumerate(await self._xml("notification"), 1):
            try:
                rules.append(event_rules.rule_from_xml(element))
            except BadRequest as error:
                self.left_out(f"the notification rule {element.findtext('Id') or number}: {error.message}")
        known = {each.target.name for each in (await self.client.notify.list()).deliveries} if rules else set()
        for name in sorted({rule.target for rule in rules} - known):
            self.left_out(f"the notifications to {name}; type `dfs notify add URL --name {name}`, and import again")
        rules = list(dict.fromkeys(rule for rule in rules if rule.target in known))
        if len(rules) > MAX_EVENT_RULES:
            self.left_out(f"all notification rules but the first {MAX_EVENT_RULES}")
        return tuple(rules[:MAX_EVENT_RULES]) or None

    async def tells_of_deletes(self) -> bool:
        """Whether any rule at the source does, also one that is left out."""
        return any("ObjectRemoved" in (each.text or "") for each in (await self._xml("notification")).iter("Event"))

    async def here(self) -> tuple[EventRule, ...] | None:
        return await self.client.notify.rules(self.folder) or None

    async def set(self, value: tuple[EventRule, ...] | None) -> None:
        await self.client.notify.set_rules(self.folder, value or ())

    def describe(self, value: tuple[EventRule, ...]) -> str:
        return f"{count(len(value), 'rule')} for {', '.join(sorted({rule.target for rule in value}))}"


OPTIONAL: tuple[type[Setting[Any]], ...] = (
    PolicySetting, CorsSetting, SlashSetting, TagSetting, LifecycleSetting, QuotaSetting, NotificationSetting,
)  # fmt: skip

NEAREST = {
    "ACL": "`dfs public` and `dfs user` give rights",
    "encryption": "a disk key encrypts all buckets (`dfs serve --disk-key-file`)",
    "replication": "`dfs mirror` keeps a copy in another place",
    "website": "start `dfs serve` with --website-domain, and set it again with `aws s3 website`",
    "access logging": "DFS_AUDIT=all logs each request",
}
"""What dfs has in place of the settings that are never imported."""

"""Reads the settings of a bucket at the source of an import. dfs.client.sync.bucket_settings reads and sets them in
dfs.

A value is None where nothing is set.  Values of both sides are in the terms of dfs, so they can be compared.
"""

import json
import re
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, ClassVar
from xml.etree.ElementTree import Element

from attrs import evolve, frozen

from dfs.client import event_rules
from dfs.client.base import BaseClient
from dfs.client.errors import BadRequest, FileNotFound
from dfs.client.expiry import with_ids
from dfs.client.iam.public import BLOCKS, nearest_public
from dfs.client.importing.listing import MODES, BadAnswer, parse_xml
from dfs.client.importing.proxies import asks_for_address
from dfs.client.s3_formats.cors import ELEMENTS, OPEN_CORS, CorsRule
from dfs.client.s3_formats.lifecycle import DAY_MS, rule_from_xml
from dfs.client.sync import bucket_settings as table
from dfs.client.sync.bucket import UNSUPPORTED, Bucket, Refused
from dfs.client.sync.bucket_settings import Granted
from dfs.health.words import count, shell_word
from dfs.protocol.errors import Forbidden
from dfs.protocol.messages import EventRule, ExpiryRule, Locking, Rule, Versioning
from dfs.protocol.messages.events import MAX_EVENT_RULES
from dfs.protocol.messages.folders import MAX_RULES
from dfs.protocol.messages.public import PublicBlock
from dfs.protocol.rights.rules import show_rule
from dfs.runtime.units import format_size

ADMIN_API = "/minio/admin/v3/"
MAX_LENGTH = 1 << 20  # of one setting's document
PERIODS = {"Days": DAY_MS, "Years": DAY_MS * 1461 // 4}


@frozen
class Setting[T](ABC):
    """
    A bucket setting that an import copies.

    :cvar row: its row in the table.
    :cvar name: in messages, and in the record of the import.
    :cvar is_late: it could get in the way of the first copy, so it is made after that.
    :cvar is_harmful: it would delete or publish files that the folder has of its own.
    :ivar left_out: is told of each part that dfs cannot express.
    """

    row: ClassVar[table.BucketSetting]
    name: ClassVar[str]
    is_late: ClassVar[bool] = False
    is_harmful: ClassVar[bool] = False

    bucket: Bucket
    client: BaseClient
    left_out: Callable[[str], None]

    @abstractmethod
    async def there(self) -> T | None:
        """The setting's value at the source."""

    async def here(self) -> T | None:
        """The setting's value in dfs."""
        value: T | None = self.row.get(await table.Stored.read(self.client, self.folder))
        return value

    async def set(self, value: T | None) -> None:
        assert self.row.set is not None
        await self.row.set(self.client, self.folder, value)

    @abstractmethod
    def describe(self, value: T) -> str: ...

    def is_implied(self, value: T | None) -> bool:
        """Whether the value is only the source's default, and so yields to what is set here."""
        return False

    @property
    def folder(self) -> str:
        return f"{self.bucket.name}/"

    async def _get(self, query: dict[str, str], path: str = "") -> bytes:
        """Fetch the setting's document from the source.  Empty if the bucket or the service has no such setting."""
        try:
            return await self.bucket.service.document(self.bucket.name, query, MAX_LENGTH, path)
        except (FileNotFound, *UNSUPPORTED):
            return b""

    async def _xml(self, resource: str) -> Element:
        return parse_xml(await self._get({resource: ""}) or b"<None/>")

    async def _rare_xml(self, resource: str) -> Element:
        """Fetch and parse a setting that many services do not know.  Any refusal counts as not set, since each service
        has a code of its own for it.
        """
        try:
            return await self._xml(resource)
        except Refused:
            return Element("None")

    async def _block(self) -> int:
        """The source's public access block as a PublicBlock, or 0."""
        found = await self._rare_xml("publicAccessBlock")
        if found.tag != "PublicAccessBlockConfiguration":
            return 0
        flags = (flag for name, flag in BLOCKS.items() if found.findtext(name, "").lower() == "true")
        return int(PublicBlock.IS_SET + sum(flags))


class VersioningSetting(Setting[Versioning]):
    row = table.VERSIONING
    name = "versioning"

    async def there(self) -> Versioning | None:
        found = await self._xml("versioning")
        if found.find("ExcludedPrefixes") is not None or found.findtext("ExcludeFolders") == "true":
            self.left_out("the exceptions from versioning; a lifecycle rule can erase the older versions of a prefix")
        if found.findtext("MfaDelete") == "Enabled":
            self.left_out("MFA delete; object lock protects versions")
        return {"Enabled": Versioning.ENABLED, "Suspended": Versioning.SUSPENDED}.get(found.findtext("Status", ""))

    def describe(self, value: Versioning) -> str:
        return value.name.lower()


class LockSetting(Setting[Locking]):
    row = table.LOCKING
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

    def describe(self, value: Locking) -> str:
        days = count(value.default_ms // DAY_MS, "day")
        return f"{value.mode.name.lower()} mode for {days} by default" if value.mode else "enabled"


class LifecycleSetting(Setting[tuple[ExpiryRule, ...]]):
    row = table.LIFECYCLE
    name = "lifecycle"
    is_late = True
    is_harmful = True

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

    def describe(self, value: tuple[ExpiryRule, ...]) -> str:
        return count(len(value), "rule")


class PolicySetting(Setting[Granted]):
    row = table.POLICY
    name = "policy"
    is_harmful = True

    async def there(self) -> Granted | None:
        if not (text := await self._get({"policy": ""})):
            return None
        if await self._block() & PublicBlock.POLICIES:
            self.left_out("its policy, which its public access block keeps out of force")
            return None
        if (await self._rare_xml("requestPayment")).findtext("Payer") == "Requester":
            self.left_out("its policy, because the requester pays, which keeps strangers out; `dfs public` opens it")
            return None
        policy, omissions = nearest_public(text, self.bucket.name)
        for message in omissions:
            self.left_out(f"of its policy, {message}")
        return table.granted_by(policy)

    async def set(self, value: Granted | None) -> None:
        """Set the bucket's policy, or remove it if a public access block refuses the new one.  A block refuses even a
        narrower policy, and the wider one must not stay in its place.
        """
        try:
            await super().set(value)
        except Forbidden:
            await super().set(None)
            raise

    def describe(self, value: Granted) -> str:
        rules = [show_rule(each) for each in value if isinstance(each, Rule)]
        if rules:
            return f"anyone has the rights {' '.join(rules)}"
        return count(len(value), "statement")

    async def bind_denials(self, value: Granted) -> bool:
        """Make the denials of the imported policy hold for every key, if they did so at the source and mean the same
        here.  Returns whether they hold.

        One that was widened, or that names the addresses from which Amazon saw its clients, would lock everybody out.
        """
        if not self.bucket.service.is_amazon:
            return False
        policy, omissions = nearest_public(await self._get({"policy": ""}), self.bucket.name)
        if omissions or asks_for_address(policy.denials) or table.granted_by(policy) != value:
            return False
        await self.client.users.set_public_policy(self.folder, evolve(policy, binds_keys=True))
        return True


class BlockSetting(Setting[int]):
    row = table.BLOCK
    name = "block"

    async def there(self) -> int | None:
        return await self._block() or None

    def describe(self, value: int) -> str:
        return ", ".join(name for name, flag in BLOCKS.items() if value & flag) or "nothing is blocked"


class OwnershipSetting(Setting[str]):
    row = table.OWNERSHIP
    name = "ownership"

    async def there(self) -> str | None:
        return (await self._rare_xml("ownershipControls")).findtext("Rule/ObjectOwnership") or None

    def describe(self, value: str) -> str:
        return value


class QuotaSetting(Setting[int]):
    row = table.QUOTA
    name = "quota"
    is_late = True

    async def there(self) -> int | None:
        if not self.bucket.service.is_minio:
            return None
        text = await self._get({"bucket": self.bucket.name}, f"{ADMIN_API}get-bucket-quota")
        try:
            found = json.loads(text or "{}")
            size = min(max(0, int(found.get("size") or found.get("quota") or 0)), (1 << 63) - 1)
        except ValueError, TypeError, AttributeError, OverflowError, RecursionError:
            raise BadAnswer("the quota of the source cannot be understood") from None
        if size and found.get("quotatype") == "fifo":
            self.left_out("the quota that deletes the oldest objects; `dfs expire` deletes by age")
            return None
        return size or None

    def describe(self, value: int) -> str:
        return format_size(value)


class CorsSetting(Setting[tuple[CorsRule, ...]]):
    row = table.CORS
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

    def is_implied(self, value: tuple[CorsRule, ...] | None) -> bool:
        return value is OPEN_CORS

    def describe(self, value: tuple[CorsRule, ...]) -> str:
        return "every origin, as MinIO allows by default" if value is OPEN_CORS else count(len(value), "rule")


class TagSetting(Setting[dict[str, str]]):
    row = table.TAGS
    name = "tags"

    async def there(self) -> dict[str, str] | None:
        tags = (await self._xml("tagging")).iterfind("TagSet/Tag")
        return dict(sorted((tag.findtext("Key", ""), tag.findtext("Value", "")) for tag in tags)) or None

    def describe(self, value: dict[str, str]) -> str:
        return ", ".join(f"{key}={text}" for key, text in value.items())


class SlashSetting(Setting[bool]):
    """Makes a bucket that comes from MinIO drop extra slashes in keys.  MinIO stores ``/a//b`` as ``a/b``, and nobody
    can see which applications rely on that.
    """

    row = table.SLASHES
    name = "slashes"

    async def there(self) -> bool | None:
        if not self.bucket.service.is_minio:
            return None
        if not await self.here() and await self.client.folders.exists(f"{self.folder}/"):
            self.left_out("dropping the slash before a key, because dfs has such names there; rename them")
            return None
        return True

    def describe(self, value: bool) -> str:
        return "the key /a means a, as at MinIO"


class NotificationSetting(Setting[tuple[EventRule, ...]]):
    """The source's notification rules, as far as dfs has a webhook of the same name.  The source does not give out
    their tokens.
    """

    row = table.NOTIFICATIONS
    name = "notifications"
    is_late = True

    async def there(self) -> tuple[EventRule, ...] | None:
        rules = []
        for number, element in enumerate(await self._xml("notification"), 1):
            try:
                rules.append(event_rules.rule_from_xml(element))
            except BadRequest as error:
                self.left_out(f"the notification rule {element.findtext('Id') or number}: {error.message}")
        known = {each.target.name for each in (await self.client.notify.list()).deliveries} if rules else set()
        for name in sorted({rule.target for rule in rules} - known):
            self.left_out(
                f"the notifications to {name}; type `dfs notify add URL --name {shell_word(name)}`, and import again"
            )
        rules = list(dict.fromkeys(rule for rule in rules if rule.target in known))
        if len(rules) > MAX_EVENT_RULES:
            self.left_out(f"all notification rules but the first {MAX_EVENT_RULES}")
        return tuple(rules[:MAX_EVENT_RULES]) or None

    async def notifies_of_deletes(self) -> bool:
        """Whether any notification rule at the source reports deleted objects, also a rule that is not imported."""
        return any("ObjectRemoved" in (each.text or "") for each in (await self._xml("notification")).iter("Event"))

    def describe(self, value: tuple[EventRule, ...]) -> str:
        return f"{count(len(value), 'rule')} for {', '.join(sorted({rule.target for rule in value}))}"


OPTIONAL: tuple[type[Setting[Any]], ...] = (
    PolicySetting, BlockSetting, OwnershipSetting, CorsSetting, SlashSetting, TagSetting, LifecycleSetting,
    QuotaSetting, NotificationSetting,
)  # fmt: skip
"""With versioning and locking, the readers of the rows that an import carries.  They are made in this order."""

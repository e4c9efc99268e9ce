"""Lifecycle rules: the rules of expiry that `dfs expire` sets too.  dfs.client.s3_formats.lifecycle reads them."""

from collections.abc import Sequence
from email.utils import formatdate
from typing import Any
from urllib.parse import quote

from dfs.client.expiry import first_to_expire, with_ids
from dfs.client.s3_formats.lifecycle import ABORT, DAY_MS, KEPT, LARGER, MARKERS, OLDER, SMALLER, rule_from_xml
from dfs.gateway.http import Response
from dfs.gateway.s3.call import Call
from dfs.gateway.s3.documents import answer
from dfs.gateway.s3.errors import S3Error
from dfs.protocol.messages import ExpiryRule
from dfs.protocol.messages.folders import MAX_RULES
from dfs.protocol.values import LAST_DATE_MS, Properties

DEFAULTS = {"x-amz-transition-default-minimum-object-size": "all_storage_classes_128K"}  # Terraform waits for it


def _describe_filter(rule: ExpiryRule, folder: str) -> dict[str, Any]:
    """The Filter element of a rule.  S3 wants a single condition bare, and several inside an And."""
    prefix = rule.prefix.removeprefix(folder)
    only = rule.filter
    if only is None:
        return {"Prefix": prefix}
    tags = [{"Key": tag.key, "Value": tag.value} for tag in only.tags]
    conditions = {"Prefix": prefix or None, "Tag": tags, LARGER: only.larger_than, SMALLER: only.smaller_than}
    count = len(tags) + sum(conditions[name] is not None for name in ("Prefix", LARGER, SMALLER))
    return {"And": conditions} if count > 1 else conditions


def _describe(rule: ExpiryRule, folder: str) -> dict[str, Any]:
    """The elements of an expiry rule as an S3 lifecycle rule.  Ages are rounded up, so a rule that is read and put
    again never deletes earlier.
    """
    files, uploads, older = (-(-ms // DAY_MS) for ms in (rule.after_ms, rule.uploads_after_ms, rule.older_after_ms))
    expiration = {"Days": files or None, MARKERS: rule.lone_markers or None}
    versions = {"NoncurrentDays": None if rule.keeps_only_newest else older, KEPT: rule.keep_older or None}
    return {
        "ID": rule.name,
        "Filter": _describe_filter(rule, folder),
        "Status": "Enabled" if rule.enabled else "Disabled",
        "Expiration": expiration if files or rule.lone_markers else None,
        OLDER: versions if older else None,
        ABORT: {"DaysAfterInitiation": uploads} if uploads else None,
    }


async def rules_shown(call: Call) -> Sequence[ExpiryRule]:
    """
    The expiry rules to pass to :func:`header`.  Guests are told of no rule, and only a present object expires.  A write
    asks before it stores, so that it cannot fail afterwards.
    """
    if call.sender.is_guest or call.version_id is not None:
        return ()
    return await call.buckets.rules(call.bucket)


def header(
    rules: Sequence[ExpiryRule], name: str, size: int, properties: Properties | None, aged_from_ms: int
) -> dict[str, str]:
    """The header x-amz-expiration, which says when the object will be deleted and by which rule.  The marker of a
    folder never expires.
    """
    if (rule := first_to_expire(rules, name, size, properties)) is None or name.endswith("/"):
        return {}
    date = formatdate(min(aged_from_ms + rule.after_ms, LAST_DATE_MS) // 1000, usegmt=True)
    rule_id = quote(rule.name, safe="")
    return {"x-amz-expiration": f'expiry-date="{date}", rule-id="{rule_id}"'}


async def get(call: Call) -> Response:
    await call.buckets.get(call.bucket)
    if not (rules := with_ids(await call.fs.folders.expiry(call.folder))):
        raise S3Error("NoSuchLifecycleConfiguration", "the bucket has no lifecycle rules")
    return answer("LifecycleConfiguration", {"Rule": [_describe(rule, call.folder) for rule in rules]}, DEFAULTS)


async def put(call: Call) -> Response:
    await call.buckets.get(call.bucket)
    rules = [rule_from_xml(rule, call.folder) for rule in (await call.document()).findall("Rule")]
    names = [rule.name for rule in rules if rule.name]
    if not 1 <= len(rules) <= MAX_RULES or len(set(names)) < len(names):
        raise S3Error("InvalidArgument", f"give 1 to {MAX_RULES} rules with different IDs")
    await call.fs.folders.set_expiry(call.folder, with_ids(rules))
    call.buckets.forget_rules(call.bucket)
    return Response(headers=dict(DEFAULTS))


async def delete(call: Call) -> Response:
    await call.buckets.get(call.bucket)
    await call.fs.folders.set_expiry(call.folder, ())
    call.buckets.forget_rules(call.bucket)
    return Response(204)

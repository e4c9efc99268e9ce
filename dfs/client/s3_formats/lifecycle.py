"""Translates an S3 lifecycle rule into an expiry rule, for the gateway and `dfs import`.  Pure.

A rule is taken whole or refused, also if it is disabled.  To ignore a part of it could delete more than was asked for.
"""

import re
from copy import deepcopy
from xml.etree.ElementTree import Element

from dfs.client.errors import BadRequest
from dfs.protocol.messages.folders import NO_AGE_MS, ExpiryFilter, ExpiryRule
from dfs.protocol.values import MAX_NAME

DAY_MS = 86_400_000
MAX_DAYS = 1_000_000
MAX_KEPT = 100  # older versions that a rule spares
MAX_SIZE = (1 << 63) - 1
ABORT = "AbortIncompleteMultipartUpload"
OLDER = "NoncurrentVersionExpiration"
KEPT = "NewerNoncurrentVersions"
MARKERS = "ExpiredObjectDeleteMarker"
LARGER = "ObjectSizeGreaterThan"
SMALLER = "ObjectSizeLessThan"
ALL_VERSIONS = "ExpiredObjectAllVersions"

CHILDREN = {
    "Rule": {"ID", "Status", "Prefix", "Filter", "Expiration", OLDER, ABORT},
    "Filter": {"Prefix", "Tag", LARGER, SMALLER, "And"},
    "And": {"Prefix", "Tag", LARGER, SMALLER},
    "Tag": {"Key", "Value"},
    "Expiration": {"Days", MARKERS},
    OLDER: {"NoncurrentDays", KEPT},
    ABORT: {"DaysAfterInitiation"},
}

OTHER_ACTIONS = {
    "Date": "give an age in Days",
    "Transition": "there are no storage tiers",
    "NoncurrentVersionTransition": "there are no storage tiers",
    ALL_VERSIONS: f"use Expiration with {OLDER}",  # this and the next two are MinIO's own
    "AllVersionsExpiration": f"use Expiration with {OLDER}",
    "DelMarkerExpiration": f"use {OLDER} with {MARKERS}",
}
"""With advice.  One that is empty or false asks for nothing."""


class UnsupportedRule(BadRequest):
    """The rule asks for something that dfs does not do."""


class MalformedRule(BadRequest):
    """The elements of a lifecycle rule do not form a valid rule."""


class BadRuleValue(BadRequest):
    """A number or a text of the rule is out of range."""


def rule_from_xml(rule: Element, folder: str) -> ExpiryRule:
    """Translate a ``Rule`` element, with or without namespaces.  ``folder`` is the bucket with its ``/``.

    Raises BadRequest, whose message is the reason."""
    _check_children(rule)
    rule = _without_namespaces(rule)
    name = rule.findtext("ID", "")
    status = rule.findtext("Status")
    if status not in ("Enabled", "Disabled"):
        raise MalformedRule("a rule has the Status Enabled or Disabled")
    prefix = folder + _prefix(rule)
    if len(name.encode()) > 255 or len(prefix.encode()) > MAX_NAME:
        raise BadRuleValue(f"the ID of a rule has at most 255 bytes, and its bucket and Prefix {MAX_NAME}")
    files, uploads, older = (
        DAY_MS * (_number(rule, path, 1, MAX_DAYS) or 0)
        for path in ("Expiration/Days", f"{ABORT}/DaysAfterInitiation", f"{OLDER}/NoncurrentDays")
    )
    kept = _number(rule, f"{OLDER}/{KEPT}", 0, MAX_KEPT) or 0
    markers = rule.findtext(f"Expiration/{MARKERS}", "false").strip()
    if markers not in ("true", "false"):
        raise MalformedRule(f"{MARKERS} is true or false")
    older = older or (NO_AGE_MS if kept else 0)
    is_on = status == "Enabled"
    parsed = ExpiryRule(prefix, files, uploads, name, is_on, older, kept, markers == "true", _filter(rule))
    if not parsed.has_action:
        raise BadRequest(f"a rule needs at least one action: Expiration, {OLDER} or {ABORT}")
    parsed.check()
    return parsed


def _tag(element: Element) -> str:
    return element.tag.rpartition("}")[2]


def _check_children(parent: Element) -> None:
    for child in parent:
        if (tag := _tag(child)) in CHILDREN.get(_tag(parent), ()):
            _check_children(child)
        elif tag not in OTHER_ACTIONS or len(child) or (child.text or "").strip() not in ("", "false"):
            advice = OTHER_ACTIONS.get(tag, "rules go by prefix, tags, size and age in days")
            raise UnsupportedRule(f"dfs does not support {tag[:100]} in {_tag(parent)}; {advice}")


def _without_namespaces(rule: Element) -> Element:
    for each in (plain := deepcopy(rule)).iter():
        each.tag = _tag(each)
    return plain


def _prefix(rule: Element) -> str:
    if len(prefixes := {each.text for each in rule.iter("Prefix") if each.text}) > 1:
        raise MalformedRule("a rule has at most one Prefix")
    return "".join(prefixes)


def _filter(rule: Element) -> ExpiryFilter | None:
    tags = [(tag.findtext("Key", ""), tag.findtext("Value", "")) for tag in rule.iter("Tag")]
    return ExpiryFilter.of(tags, _number(rule, LARGER, 0, MAX_SIZE), _number(rule, SMALLER, 1, MAX_SIZE))


def _number(rule: Element, path: str, minimum: int, maximum: int) -> int | None:
    match [(each.text or "").strip() for each in rule.findall(f".//{path}")]:
        case []:
            return None
        case [text] if re.fullmatch("[0-9]{1,19}", text) and minimum <= int(text) <= maximum:
            return int(text)
    raise BadRuleValue(f"{path} must be one whole number from {minimum} to {maximum}")

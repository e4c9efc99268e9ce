"""Edits the expiry rules of a top folder, and finds what they mean for a file.  All but :func:`older_than` is pure.

One prefix can have several rules, as S3 programs make them.  An edit changes only the age that it is given: it drops no
other rule, switches none on, and changes no filter.
"""

from collections.abc import AsyncIterator, Callable, Sequence
from itertools import count

from attrs import evolve

from dfs.client.folders import is_marker
from dfs.protocol.errors import BadRequest, FileNotFound
from dfs.protocol.messages import ExpiryFilter, ExpiryRule, FileInfo
from dfs.protocol.values import Properties
from dfs.runtime.units import format_size


def with_ids(rules: Sequence[ExpiryRule]) -> list[ExpiryRule]:
    """Drop the rules without an action, and name those without a ``name``.  S3 programs and the console choose rules by
    name.
    """
    taken = {rule.name for rule in rules}
    free = (name for number in count(1) if (name := f"rule-{number}") not in taken)
    return [rule if rule.name else evolve(rule, name=next(free)) for rule in rules if rule.has_action]


def with_expiry(
    rules: Sequence[ExpiryRule],
    prefix: str,
    after: float | None,
    versions_after: float | None,
    only: ExpiryFilter | None = None,
) -> list[ExpiryRule]:
    """A copy of the rules with these ages, in seconds, set for a prefix and a filter.  None keeps an age as it is."""
    edited = with_ids(rules)
    blank = ExpiryRule(prefix, 0, filter=only)
    if after is not None:
        edited = _set(edited, blank, lambda rule: rule.after_ms > 0, lambda rule: _with_age(rule, after))
    if versions_after is not None:
        edited = _set(edited, blank, _has_versions_age, lambda rule: _with_versions_age(rule, versions_after))
    return with_ids(edited)


def with_rule_changed(
    rules: Sequence[ExpiryRule], prefix: str, name: str, after: float, versions_after: float
) -> list[ExpiryRule]:
    """A copy of the rules in which the named rule has these ages, in seconds.  0 removes an age.  Raises
    FileNotFound."""
    edited = with_ids(rules)
    at = _index(edited, prefix, name)
    edited[at] = _with_versions_age(_with_age(edited[at], after), versions_after)
    return with_ids(edited)


def without_expiry(
    rules: Sequence[ExpiryRule], prefix: str, name: str = "", only: ExpiryFilter | None = None
) -> list[ExpiryRule]:
    """A copy of the rules without those of this prefix.  With a ``name`` or a filter, only the matching ones are
    removed.  Raises FileNotFound for an unknown name.

    Raises FileNotFound for a name.
    """
    left = with_ids(rules)
    if not name:
        return [rule for rule in left if rule.prefix != prefix or only not in (None, rule.filter)]
    del left[_index(left, prefix, name)]
    return left


def _index(rules: Sequence[ExpiryRule], prefix: str, name: str) -> int:
    for index, rule in enumerate(rules):
        if (rule.prefix, rule.name) == (prefix, name):
            return index
    raise FileNotFound(f"{prefix!r} has no rule {name!r} any more", hint="look at its rules again")


def _set(
    rules: list[ExpiryRule],
    blank: ExpiryRule,
    has: Callable[[ExpiryRule], bool],
    change: Callable[[ExpiryRule], ExpiryRule],
) -> list[ExpiryRule]:
    """Apply ``change`` to the enabled rules that cover the same files as ``blank`` and already have the age that it
    sets.

    All of those change, since the shortest age counts.  If there is none, the age is added to a rule that loses nothing
    by it, or becomes a new rule.
    """
    own = [rule for rule in rules if (rule.prefix, rule.filter) == (blank.prefix, blank.filter) and rule.enabled]
    chosen = [rule for rule in own if has(rule)] or [rule for rule in own if not rule.keep_older][:1]
    if not chosen:
        return [*rules, change(blank)]
    return [change(rule) if rule in chosen else rule for rule in rules]


def _with_age(rule: ExpiryRule, seconds: float) -> ExpiryRule:
    return evolve(rule, after_ms=int(seconds * 1000))


def _has_versions_age(rule: ExpiryRule) -> bool:
    return rule.older_after_ms > 0 and not rule.keeps_only_newest


def _with_versions_age(rule: ExpiryRule, seconds: float) -> ExpiryRule:
    """A copy of the rule that deletes older versions after ``seconds``.  Delete markers go too, so a deleted name
    leaves nothing.
    """
    age_ms = int(seconds * 1000)
    former_ms = rule.older_after_ms if _has_versions_age(rule) else 0
    if age_ms == former_ms:
        return rule
    return evolve(rule, older_after_ms=age_ms, lone_markers=age_ms > 0, keep_older=rule.keep_older if age_ms else 0)


def parse_tag(text: str) -> tuple[str, str]:
    """Split ``KEY=VALUE`` into key and value.  Raises BadRequest."""
    key, equals, value = text.partition("=")
    if not (key and equals):
        raise BadRequest(f"{text!r} is not a tag", "write it as KEY=VALUE")
    return key, value


def describe_filter(only: ExpiryFilter) -> str:
    """Describe an expiry filter in words, such as "tagged kind=draft and larger than 1 MiB"."""
    sizes = (("larger", only.larger_than), ("smaller", only.smaller_than))
    conditions = [f"tagged {tag.key}={tag.value}" for tag in only.tags]
    return " and ".join(conditions + [f"{word} than {format_size(size)}" for word, size in sizes if size is not None])


def first_to_expire(
    rules: Sequence[ExpiryRule], name: str, size: int, properties: Properties | None
) -> ExpiryRule | None:
    """The enabled rule that will delete a file of this name, size and properties first, or None."""
    covering = [rule for rule in rules if rule.enabled and rule.after_ms and name.startswith(rule.prefix)]
    matching = (rule for rule in covering if rule.matches(size, properties))
    return min(matching, key=lambda rule: rule.after_ms, default=None)


async def older_than(
    files: AsyncIterator[FileInfo], wall_ms: float, only: ExpiryFilter | None = None
) -> tuple[int, int]:
    """The number and the bytes of the files that were stored up to this time, which a rule of expiry would delete."""
    number = size = 0
    async for info in files:
        is_old = info.aged_from_ms <= wall_ms and not is_marker(info)
        if is_old and (not only or only.matches(info.size, info.properties)):
            number += 1
            size += info.size
    return number, size

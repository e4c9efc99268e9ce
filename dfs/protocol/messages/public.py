"""What everyone may do in a bucket through a gateway, without a key."""

from __future__ import annotations

from collections.abc import Iterable

from dfs.protocol.messages.users import Rule

MAX_POLICY = 20 << 10  # bytes of a bucket policy, as in S3


def merged(rules: Iterable[Rule]) -> tuple[Rule, ...]:
    """One rule for each prefix that has a right, in the order of the prefixes."""
    rights: dict[str, int] = {}
    for rule in rules:
        rights[rule.prefix] = rights.get(rule.prefix, 0) | rule.rights
    return tuple(Rule(prefix, rights[prefix]) for prefix in sorted(rights) if rights[prefix])

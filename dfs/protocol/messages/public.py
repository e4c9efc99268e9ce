"""Public access: what everyone may do in a bucket through a gateway, with or without a key."""

import enum
from collections.abc import Iterable
from typing import Annotated

from dfs.codec.fields import U8, AtMost, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_7, LEVEL_10
from dfs.protocol.messages.files import Operation
from dfs.protocol.messages.permits import Statement, Statements
from dfs.protocol.messages.users import MAX_RULES as _MAX_RULES
from dfs.protocol.messages.users import Right, Rule
from dfs.protocol.patterns import Pattern
from dfs.protocol.values import Name

MAX_POLICY = 20 << 10  # bytes of a bucket policy, as in S3
PUBLIC_PAGE = 32  # folders that one ListPublic looks at

_ON_FILES = (Right.READ | Right.WRITE | Right.DELETE).value

PublicRules = Annotated[tuple[Rule, ...], AtMost(_MAX_RULES + 1)]


def merged(rules: Iterable[Rule]) -> tuple[Rule, ...]:
    """Merge rules into one for each prefix, sorted by prefix.  Those without a right are dropped."""
    rights: dict[str, int] = {}
    for rule in rules:
        rights[rule.prefix] = rights.get(rule.prefix, 0) | rule.rights
    return tuple(Rule(prefix, rights[prefix]) for prefix in sorted(rights) if rights[prefix])


@record
class PublicPolicy:
    """A bucket's policy for public access.  Rules whose prefixes are whole names, or ``statements`` where rules cannot
    express the policy.  ``text`` is the S3 policy that they were made from, if any.

    :ivar binds_keys: its denials hold for every key, as at Amazon.  Without this they limit only what the bucket makes
        public, as at MinIO and up to 0.7.0.
    """

    rules: PublicRules = ()
    text: Annotated[str, Text(MAX_POLICY)] = ""
    statements: Statements = ()
    binds_keys: Annotated[bool, Since(LEVEL_10)] = False

    @property
    def denials(self) -> tuple[Statement, ...]:
        return tuple(each for each in self.statements if each.denies)


class PublicBlock(enum.IntFlag):
    """S3's public access block."""

    IS_SET = 1  # also if it blocks nothing
    NEW_ACLS = 2
    ACLS = 4  # they stay stored, and give nothing
    NEW_POLICIES = 8
    POLICIES = 16


@record
class Public:
    """A bucket's public access, in the parts that S3 sets separately: a policy, the rights to the whole bucket that its
    ``acl`` gives, and a PublicBlock.
    """

    policy: PublicPolicy = PublicPolicy()
    acl: U8 = 0
    block: Annotated[U8, Since(LEVEL_7)] = 0

    @property
    def statements(self) -> tuple[Statement, ...]:
        """The statements of the bucket's policy, or none if the public access block suspends it."""
        return () if self.block and self.block & PublicBlock.POLICIES else self.policy.statements

    def rules(self, folder: str) -> tuple[Rule, ...]:
        """Rules by prefix that cover all that may be public in this bucket.  Patterns, conditions and denials of the
        statements can leave less.
        """
        rules = [*self.plain_rules(folder)]
        for each in (statement for statement in self.statements if not statement.denies):
            prefixes = [folder] if each.is_negated else [Pattern(text).beginning for text in each.patterns]
            rules += [Rule(folder, each.actions & Right.LIST.value)]
            rules += [Rule(it if it.startswith(folder) else folder, each.actions & _ON_FILES) for it in prefixes]
        found = merged(rules)
        return found if len(found) <= _MAX_RULES + 1 else merged(Rule(folder, each.rights) for each in found)

    def plain_rules(self, folder: str) -> tuple[Rule, ...]:
        """The rules of the policy and the ACL that are in force, merged."""
        of_policy = () if self.block and self.block & PublicBlock.POLICIES else self.policy.rules
        return merged((*of_policy, Rule(folder, 0 if self.block and self.block & PublicBlock.ACLS else self.acl)))


@record
class SetPublic:
    """Replace the policy of a top folder, its ACL or its block; None leaves one as it is.  With ``former`` it is
    refused unless those are the folder's rules."""

    operation: Operation
    folder: Name
    policy: PublicPolicy | None
    acl: U8 | None
    former: PublicRules | None
    block: Annotated[U8 | None, Since(LEVEL_7)] = None


@record
class ListPublic:
    """List the rules of public access of the top folders from ``start`` on that the user may list."""

    start: Name


@record
class PublicPage:
    """A page of the rules of public access.  ``next`` is the start of the next page, "" at the end."""

    rules: Annotated[tuple[Rule, ...], AtMost(PUBLIC_PAGE * (_MAX_RULES + 1))]
    next: Name

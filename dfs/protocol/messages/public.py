"""Public access: what everyone may do in a bucket through a gateway, with or without a key."""

import enum
import shlex
from collections.abc import Collection, Iterable
from typing import Annotated

from attrs import evolve

from dfs.codec.fields import U8, AtMost, Since, Text
from dfs.codec.record import record
from dfs.protocol.errors import Forbidden
from dfs.protocol.levels import LEVEL_7, LEVEL_10, LEVEL_11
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
Prefixes = Annotated[tuple[Name, ...], AtMost(_MAX_RULES + 1)]


def folder_of(prefix: str) -> str:
    """The deepest folder that holds all names with this prefix, such as ``a/b/`` for ``a/b/2026-``."""
    return prefix[: prefix.rfind("/") + 1]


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
    :ivar tied: the prefixes of the rules that end with their folder, as those of `dfs public` do.  The other rules hold
        for their prefix for ever, as in S3.  None if there is a ``text``, or if 0.8.0 or earlier stored the rules.
    :ivar unclear: the prefixes of the rules of such a release that the upgrade could not tie.  They stay in force.
    """

    rules: PublicRules = ()
    text: Annotated[str, Text(MAX_POLICY)] = ""
    statements: Statements = ()
    binds_keys: Annotated[bool, Since(LEVEL_10)] = False
    tied: Annotated[Prefixes | None, Since(LEVEL_11)] = None
    unclear: Annotated[Prefixes, Since(LEVEL_11)] = ()

    @property
    def denials(self) -> tuple[Statement, ...]:
        return tuple(each for each in self.statements if each.denies)

    @property
    def predates_ties(self) -> bool:
        """Whether it has rules that an earlier release stored without saying if they came through S3."""
        return bool(self.rules) and self.tied is None and not self.text

    def only_denials(self) -> PublicPolicy:
        """This policy without what it allows."""
        if self.statements and self.denials == self.statements:
            return self
        return PublicPolicy(statements=self.denials, binds_keys=self.binds_keys)

    def without(self, prefixes: Collection[str]) -> PublicPolicy:
        """This policy without the rules of these prefixes."""
        if not prefixes:
            return self
        rules = tuple(rule for rule in self.rules if rule.prefix not in prefixes)
        return evolve(self, rules=rules, text="").with_ties(self.tied or (), self.unclear)

    def with_ties(self, tied: Collection[str], unclear: Collection[str]) -> PublicPolicy:
        """This policy with these prefixes as ``tied`` and ``unclear``, as far as it has rules for them."""
        prefixes = [rule.prefix for rule in self.rules]
        return evolve(
            self,
            tied=tuple(each for each in prefixes if each in tied) if prefixes else None,
            unclear=tuple(each for each in prefixes if each in unclear and each not in tied),
        )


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


def check_protection_stays(bucket: str, own: Public, of_target: Public) -> None:
    """Raises Forbidden if the files of a bucket would lose its Deny or its public access block by a rename.

    :param of_target: of the bucket that the files go to.
    """
    if own.policy.denials:
        off = shlex.join(["dfs", "public", bucket, "--off"])
        raise Forbidden(
            f"the policy of {bucket!a} has a Deny, which would not hold under another name",
            hint=f"save the policy, remove it with `{off}`, rename the bucket, and store the policy for the new name",
        )
    if own.block & ~of_target.block & ~PublicBlock.IS_SET.value:
        raise Forbidden(
            f"the public access block of {bucket!a} would not hold under the new name",
            hint="give the target's bucket that block, or end it with `aws s3api delete-public-access-block`",
        )


@record
class SetPublic:
    """Replace the policy of a top folder, its ACL or its block; None leaves one as it is.  With ``former`` it is
    refused unless those are the folder's rules.

    `dfs public` and the console send ``former``, and the ``prefix`` that was typed.  The rule of that prefix is tied to
    its folder, and the other rules keep their meaning.
    """

    operation: Operation
    folder: Name
    policy: PublicPolicy | None
    acl: U8 | None
    former: PublicRules | None
    block: Annotated[U8 | None, Since(LEVEL_7)] = None
    prefix: Annotated[Name, Since(LEVEL_11)] = ""


@record
class ListPublic:
    """List the rules of public access of the top folders from ``start`` on that the user may list."""

    start: Name


@record
class PublicPage:
    """A page of the rules of public access.  ``next`` is the start of the next page, "" at the end."""

    rules: Annotated[tuple[Rule, ...], AtMost(PUBLIC_PAGE * (_MAX_RULES + 1))]
    next: Name

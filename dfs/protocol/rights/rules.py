"""Formats the rules of users, and tells which of them reach beyond a folder."""

from dfs.protocol.messages import Permit, Right, Rule
from dfs.protocol.messages.permits import actions_of


def is_folder(prefix: str) -> bool:
    """Whether a prefix stands for one folder or for all names.  Any other also covers a folder's neighbours."""
    return prefix[-1:] in ("", "/")


def right_names(rights: int) -> list[str]:
    return [str(right.name).lower() for right in Right(rights)]


def show_prefix(prefix: str) -> str:
    return prefix if prefix.endswith("/") else f"{prefix}*"


def show_rule(rule: Rule) -> str:
    """Format a rule as `dfs user --allow` takes it."""
    return f"{show_prefix(rule.prefix)}:{','.join(right_names(rule.rights))}"


def rule_of(permit: Permit) -> Rule | None:
    """The rule that gives exactly the actions of a permit, if there is one."""
    same = (rights for rights in range(1, 2 * Right.MANAGE) if actions_of(rights) == permit.actions)
    return next((Rule(permit.prefix, rights) for rights in same), None)

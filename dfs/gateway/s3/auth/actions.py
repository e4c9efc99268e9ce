"""Checks those actions of policies that the cluster cannot tell apart, because they are views of one record.

The gateway reads the record of a bucket with its own rights, and that of an object for a key without GetObject.  It
shows only the part that the action names.  It evaluates policies by the same code as the cluster, which still
checks each change.
"""

from dfs.client.s3_formats.s3_metadata import properties_of, tags_of
from dfs.protocol.messages import Action, FileInfo
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.permits import OF_POLICY, ON_OBJECTS
from dfs.protocol.messages.rights import FEED, Below, Listing, Named, Tagged, name_of
from dfs.protocol.patterns import overlap
from dfs.protocol.rights.evaluation import Principal


def _has_rule(user: Principal, folder: str) -> bool:
    return any(overlap(rule.prefix, folder) for rule in user.user.rules)


def reaches(user: Principal, actions: int, folder: str) -> bool:
    """Whether the user has a rule somewhere in the folder, or one of these actions."""
    return _has_rule(user, folder) or user.allows(int(actions), Below(folder))


def tagged(info: FileInfo) -> Tagged:
    return Tagged(info.name, tuple(tags_of(properties_of(info))))


def may_see_tags(user: Principal, file: Tagged) -> bool:
    """Whether a listing may show this user the tags of a file.  A user without policies needs the right to read it."""
    return user.allows(Action.GET_TAGS.value, file) and (user.has_policies or user.allows(Action.GET.value, file))


def _may_listen(user: Principal, folder: str) -> bool:
    """Whether the user may hear of some names of a bucket.  The cluster leaves out the others."""
    action = Action.LISTEN.value
    is_allowed = user.allows(action, Below(folder)) or user.allows(action, Listing(folder))
    return is_allowed and user.allows(FEED, Listing(folder))


def is_denied(user: Principal, action: int, subject: Tagged) -> bool:
    """Whether a statement denies this action on the object or on its bucket.  An admin can always see the policy."""
    if user.admin and action & OF_POLICY:
        return False
    return user.forbids(action, subject) or user.forbids(action, top_folder(subject.name))


def may_view(user: Principal, action: int, subject: Named) -> bool:
    """Whether the gateway lets a user go on with this action.  A user with a rule in the bucket, or without any policy,
    is left to the cluster's own check.
    """
    folder = top_folder(name_of(subject))
    if action == Action.LISTEN and user.has_policies:
        return _may_listen(user, folder)

    is_on_bucket = not action & ON_OBJECTS
    if user.allows(action, subject) or (is_on_bucket and user.allows(action, folder)):
        return not user.denies(action & ~ON_OBJECTS, folder)
    return _has_rule(user, folder) or not user.has_policies

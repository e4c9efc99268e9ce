"""Decides what users who are not admins may do with their own access keys.

Only a user's main key may ask, and only while it has neither a policy nor an end.  So no key makes a wider one.  The
main key is the one whose access key is the user's name, as at MinIO, or else the oldest.
"""

from attrs import evolve

from dfs.metaserver.tables.accounts import Accounts
from dfs.protocol import messages as m
from dfs.protocol.errors import PermissionDenied
from dfs.protocol.messages.permits import BUILT_IN, MAX_NAMED_POLICIES

MAX_OWN_POLICIES = MAX_NAMED_POLICIES * 3 // 4  # users leave the rest to admins


def main_key(accounts: Accounts, name: str) -> m.KeyInfo:
    """The main key of a user who has keys."""
    keys = [key.info for key in accounts.by_name[name].keys]
    return next((key for key in keys if key.access_key == name), keys[0])


def maker(accounts: Accounts, asker: str, name: str) -> int:
    """The number of the main key with which a new key of the user ``name`` ends, or 0 if it stands alone.

    A key stands alone if another user has asked for it.  So do the keys of admins, who replace their own main key
    by making a new one and revoking the former.
    """
    account = accounts.by_name.get(name)
    if asker != name or account is None or account.user.admin or not account.keys:
        return 0
    return main_key(accounts, name).number


def admitted(accounts: Accounts, number: int, request: object) -> object | None:
    """Authorise a request in which the owner of key ``number`` manages the user's other keys.  Returns the request for
    the handler, or None if it is about something else.  Raises PermissionDenied.
    """
    if number not in accounts.by_key:
        return None
    name = accounts.by_key[number][0].name
    keys = [key.info for key in accounts.by_name[name].keys]
    main = main_key(accounts, name)
    if not _is_about(request, name, [key for key in keys if key != main]):
        return None
    if main.number != number or main.terms.policy or main.expires_ms:
        message = f"permission denied: only the first key of {name} manages keys, and only without a policy or an end"
        raise PermissionDenied(message, "use that key, or ask an admin")
    if any(accounts.policies[each].denies_admin for each in accounts.policies_of(name)):
        raise PermissionDenied(f"permission denied: a policy of {name} denies admin actions", "ask an admin for a key")
    if isinstance(request, m.AddKey | m.ChangeKey):
        _check_choices(accounts, name, request)
    return evolve(request, by_user=True) if isinstance(request, m.RevokeKeys) else request


def _check_choices(accounts: Accounts, name: str, request: m.AddKey | m.ChangeKey) -> None:
    """Raises PermissionDenied unless the user may choose this access key and policy for a key.  A user's name as an
    access key would pose as that user, or become the main key.  Naming a policy lets the user read it, and keeps an
    admin from removing it.
    """
    if isinstance(request, m.AddKey) and request.chosen and request.chosen.access_key in accounts.by_name:
        message = f"permission denied: {request.chosen.access_key} is the name of a user"
        raise PermissionDenied(message, "choose another access key")

    is_further = not (isinstance(request, m.ChangeKey) and request.former.terms.policy)
    if request.settings.own_policy and is_further and len(accounts.policies) >= MAX_OWN_POLICIES:
        message = f"permission denied: the cluster has {MAX_OWN_POLICIES} policies, and only an admin may add more"
        raise PermissionDenied(message, "revoke keys that have a policy of their own, or ask an admin")

    known = {"", *BUILT_IN, *accounts.policies_of(name), *accounts.by_name[name].policies}
    if (policy := request.settings.terms.policy) not in known:
        message = f"permission denied: {name} does not have the policy {policy!r}"
        raise PermissionDenied(message, "give the key a policy of its own, with --allow or --file")


def _is_about(request: object, name: str, further: list[m.KeyInfo]) -> bool:
    match request:
        case m.AddKey(user=user, is_new=False, settings=settings, replaces=replaces):
            return user.name == name and replaces in (None, *further) and not settings.terms.origin
        case m.ChangeKey():
            return request.name == name and request.former in further and not request.settings.terms.origin
        case m.RevokeKeys(remove=False):
            return request.name == name and request.key in [key.number for key in further]
        case m.ListUsers(only=asked) | m.ListNamedPolicies(of_user=asked):
            return asked == name
    return isinstance(request, m.GetBodyKey)  # its handler checks whose key that is

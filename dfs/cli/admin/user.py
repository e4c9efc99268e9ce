"""`dfs user` and `dfs protect`: who may do what."""

import argparse
import getpass
import json
import shlex
import sys
import time
from functools import partial
from typing import Any

from attrs import asdict

from dfs.cli import flags
from dfs.cli.admin.rights import GROUP, WHY
from dfs.cli.admin.status import AT_REST, OPEN
from dfs.cli.command import Action, Command, Parser
from dfs.cli.confirm import add_or_replace, yes_flag
from dfs.cli.errors import UsageError
from dfs.cli.output import print_json, printable, table
from dfs.client.admin.users import Users, parse_policy, show_permits
from dfs.client.api import Client
from dfs.client.errors import BadRequest, PermissionDenied
from dfs.client.iam.policies import policy_text
from dfs.client.logins import Login
from dfs.codec.text import pasted, text_of
from dfs.protocol.messages.permits import MAX_POLICY_TEXT, is_policy_name
from dfs.protocol.messages.users import ADMIN, Account, ChosenKey, KeyInfo, KeySettings, KeyTerms, User, UserTerms
from dfs.protocol.rights.rules import show_rule
from dfs.protocol.security.logins import access_key_id, check_chosen, is_chosen, key_number
from dfs.runtime.container import INNER_ADDRESSES, has_private_network
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_duration

NO_TERMS = UserTerms()
MAX_POLICY_FILE = 8 * MAX_POLICY_TEXT  # what is cut here is too long in any encoding
MAX_INPUT = 4096
PROTECTION = {True: "protected: nobody gets in without a login", False: OPEN}


def describe(user: User, terms: UserTerms = NO_TERMS) -> dict[str, Any]:
    """Build the --json document of a user and its rights."""
    always = {"user": user.name, "admin": user.admin, "gateway": user.gateway, "allow": [*map(show_rule, user.rules)]}
    return always | _given(
        policies=terms.policies, disabled=terms.disabled, origin=terms.origin, by_policies=show_permits(user)
    )


def _given(**fields: object) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value}


def rights(user: User, terms: UserTerms = NO_TERMS, groups: tuple[str, ...] = ()) -> str:
    """Format a user's rights, policies and groups as one line."""
    words = ["gateway"] * user.gateway + [*map(show_rule, user.rules), *show_permits(user)]
    words += [f"policy {name}" for name in terms.policies] + [f"group {name}" for name in groups]
    return "(disabled) " * terms.disabled + ("everything" if user.admin else printable(" ".join(words)) or "none")


def secrets(login: Login) -> dict[str, Any]:
    """Build the --json document of a login, with its secret S3 keys."""
    return {
        "user": login.user,
        "login": login.line(),
        "access_key_id": login.access_key_id,
        "secret_access_key": login.secret_access_key,
    } | _given(session_token=login.session_token, expires_ms=login.expires_ms)


def s3_exports(login: Login) -> str:
    """Return a login's S3 keys as `export` lines for a shell."""
    keys = _given(
        ACCESS_KEY_ID=login.access_key_id, SECRET_ACCESS_KEY=login.secret_access_key, SESSION_TOKEN=login.session_token
    )
    return "\n".join(shlex.join(["export", f"AWS_{name}={value}"]) for name, value in keys.items())


async def _add(users: Users, options: argparse.Namespace) -> None:
    """Create the user, add it to its groups, and print its login."""
    allow = options.allow or ()
    admin = bool(options.admin)
    gateway = bool(options.gateway)
    if not (allow or admin or gateway or options.policy or options.group):
        raise UsageError("say what the user may do", "give --allow PREFIX:RIGHTS, as in reports/:read,list")

    groups = [await users.group(name) for name in options.group]
    login = await users.add(
        options.user,
        allow,
        admin=admin,
        gateway=gateway,
        lifetime=options.seconds,
        s3_keys=options.s3_keys,
        policies=options.policy,
    )
    for group in groups:  # before the login is shown, since a group may deny
        await users.change_group(group.name, add=[options.user])
    _show_login(login, options)


async def user(client: Client, options: argparse.Namespace) -> int:
    """`dfs user`: list, add, change, enable, disable or remove users and their keys."""
    users = client.users
    if options.action in ("list", "key", "enable", "disable", "revoke"):
        own = (await users.whoami()).user
        if not own.admin and options.user == own.name:  # users may manage their own keys
            users = users.only(own.name)

    match options.action:
        case "list":
            _show_accounts([await users.get(options.user)] if options.user else await users.list(), options.json)
        case "add":
            await _add(users, options)
        case "key":
            settings = KeySettings(KeyTerms(options.policy or ""), 0, options.own_policy)
            _show_login(await users.new_key(options.user, options.seconds, options.s3_keys, settings), options)
        case "change":
            await _change(client, options)
        case "enable" | "disable":
            is_on = options.action == "enable"
            await users.enable(options.user, None if options.key is None else await _key(users, options.key), is_on)
            what = f"{options.key} of {options.user}" if options.key else options.user
            _say(
                options, {"user": options.user, "key": options.key, "disabled": not is_on}, f"{options.action}d {what}"
            )
        case "revoke":
            await users.revoke(options.user, None if options.key is None else await _key(users, options.key))
            text = f"revoked {options.key or 'all keys'} of {options.user}"
            _say(options, {"user": options.user, "revoked": options.key or "all"}, text)
        case "remove":
            await users.remove(options.user)
            _say(options, {"user": options.user, "removed": True}, f"removed {options.user}; the files stay")
    return 0


async def _change(client: Client, options: argparse.Namespace) -> None:
    has_rights = (options.allow, options.admin, options.gateway) != (None, None, None)
    if options.policy or options.detach:
        if absent := set(options.detach).difference((await client.users.get(options.user)).terms.policies):
            raise UsageError(f"{options.user} does not have the policy {min(absent)!r}", "see `dfs user list`")
        await client.users.change_terms(options.user, attach=options.policy, detach=options.detach)
    elif not has_rights:
        raise UsageError("say what to change", "see dfs user change --help")
    account = await client.users.get(options.user)
    changed = account.user
    terms = account.terms
    if has_rights:
        changed = await client.users.change(options.user, options.allow, admin=options.admin, gateway=options.gateway)
        terms = UserTerms(terms.policies, terms.disabled)
    _say(options, describe(changed, terms), f"rights of {changed.name}: {rights(changed, terms)}")


async def policy(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    """`dfs user policy`: list, set or remove named policies.  Asks before it replaces one."""
    users = client.users
    name = options.policy
    if options.off:
        await users.remove_policy(name)
        _say(options, {"policy": name, "removed": True}, f"removed the policy {name}")
        return 0
    if options.allow is not None:
        found = [await add_or_replace(options, runtime, partial(users.set_policy, name, options.allow))]
    else:
        found = [await users.policy(name)] if name else await users.policies()
    rows: list[tuple[str, ...]] = [("policy", "rights")]
    for each in found:
        if options.json:
            print_json({"policy": each.name, "admin": each.admin, "document": json.loads(policy_text(each))})
        rows.append((each.name, "everything" if each.admin else printable(" ".join(show_permits(each))) or "none"))
    if not options.json:
        print(table(rows))
    return 0


def _read_document(options: argparse.Namespace) -> None:
    if not options.policy and (options.allow or options.file is not None or options.off):
        raise UsageError("name the policy", "as in `dfs user policy reports --allow reports/:read,list`")
    if options.file is not None:
        options.allow = _document(options.file)


def _document(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            return text_of(file.read(MAX_POLICY_FILE)).encode()
    except OSError as error:
        raise UsageError(f"cannot read {path}: {error.strerror}", "") from None
    except UnicodeError:
        raise UsageError(f"cannot read {path}: it is not UTF-8", "save it as that") from None


def _policy_name(text: str) -> str:
    if not is_policy_name(text):
        raise argparse.ArgumentTypeError("the name of a policy has 1 to 128 bytes, without blanks or commas")
    return text


async def _key(users: Users, text: str) -> int:
    if is_chosen(text):
        for account in await users.list():
            for key in account.keys:
                if key.access_key == text:
                    return key.number
    try:
        return key_number(text)
    except PermissionDenied:
        raise UsageError("--key takes the id of a key", "`dfs user list` shows them") from None


def _say(options: argparse.Namespace, document: dict[str, Any], text: str) -> None:
    if options.json:
        print_json(document)
    else:
        print(text)


def read_secret_key() -> str:
    """Read the secret of --access-key from stdin, so that it is in no list of processes and in no shell's history.
    Raises UsageError.
    """
    try:
        if sys.stdin.isatty():
            return pasted(getpass.getpass("secret key (it is not shown): "))
        return pasted(text_of(sys.stdin.buffer.read(MAX_INPUT)))
    except UnicodeError:
        raise UsageError("the secret key is not UTF-8", "save it as that") from None
    except EOFError:
        raise UsageError("no secret key was read", "give it on stdin, with < FILE") from None


def _read_secret(options: argparse.Namespace) -> None:
    options.s3_keys = None
    if options.access_key is None:
        return
    options.access_key = pasted(options.access_key)
    options.s3_keys = options.access_key, read_secret_key()
    try:
        check_chosen(ChosenKey(options.access_key, options.s3_keys[1].encode()))
    except (BadRequest, UnicodeError) as error:
        message, hint = (error.message, error.hint) if isinstance(error, BadRequest) else ("no secret key was read", "")
        raise UsageError(message, hint or "give it on stdin, as in `dfs user add ... < FILE`") from None


def _show_login(login: Login, options: argparse.Namespace) -> None:
    """Print a new login and how to use it.  Only the line goes to stdout, so that it can be piped."""
    if options.json:
        print_json(secrets(login) | ({"chosen_access_key_id": options.access_key} if options.s3_keys else {}))
        return
    print(login.line(), flush=True)
    print(f"Give this line to {login.user} for `dfs login`. It is a secret, and is not shown again.", file=sys.stderr)
    if has_private_network():
        print(f"dfs: {INNER_ADDRESSES}. S3 clients need only the published port.", file=sys.stderr)
    if options.s3_keys:
        print(f"S3 clients use the access key {options.access_key} with the secret that you gave.", file=sys.stderr)
    else:
        print(f"S3 clients use the same login as these keys:\n{s3_exports(login)}", file=sys.stderr)


def _show_accounts(accounts: list[Account], as_json: bool) -> None:
    rows: list[tuple[str, ...]] = [("user", "rights", "keys")]
    for account in accounts:
        if as_json:
            keys = [
                {"id": access_key_id(key.number), "created_ms": key.created_ms, "expires_ms": key.expires_ms or None}
                | _given(chosen_id=key.access_key, **asdict(key.terms))
                for key in account.keys
            ]
            print_json({**describe(account.user, account.terms), **_given(groups=account.groups), "keys": keys})
        shown = ["from the cluster's key"] * (account.user == ADMIN) + [*map(_show_key, account.keys)]
        held = rights(account.user, account.terms, account.groups)
        rows.append((account.user.name, held, ", ".join(shown) or "none"))
    if not as_json:
        print(table(rows))


def _show_key(key: KeyInfo) -> str:
    until = time.strftime(" until %Y-%m-%d %H:%M", time.localtime(key.expires_ms / 1000)) if key.expires_ms else ""
    within = (
        key.terms.policy and f" within {key.terms.policy if is_policy_name(key.terms.policy) else 'its own policy'}"
    )
    return (key.access_key or access_key_id(key.number)) + within + until + " (disabled)" * key.terms.disabled


async def protect(client: Client, options: argparse.Namespace) -> int:
    """`dfs protect`: show or change whether the cluster requires a login, or with --at-rest encrypted disks."""
    if options.at_rest:
        return await _protect_at_rest(client, options)
    if options.state and not options.dry_run:
        protected = options.state == "on"
        await client.users.protect(protected)
        _say(options, {"protected": protected}, PROTECTION[protected])
        return 0
    guests = await client.users.guests()
    protected = (await client.users.whoami()).protected
    found = [
        {"host": each.host, "requests": each.count, "last_request": each.request, "seconds_ago": each.ago_ms / 1000}
        for each in guests
    ]
    rows: list[tuple[str, ...]] = [("came without a login", "requests", "the last one", "ago")]
    rows += [(each.host, str(each.count), each.request, format_duration(each.ago_ms // 1000)) for each in guests]
    text = table(rows) if guests else "nobody came without a login since the metadata servers started"
    _say(options, {"protected": protected, "guests": found}, f"{PROTECTION[protected]}\n{text}")
    return 0


async def _protect_at_rest(client: Client, options: argparse.Namespace) -> int:
    is_on = options.state != "off"
    await client.operator.require_encryption(is_on, options.dry_run)
    at_rest = (await client.users.whoami()).at_rest if options.dry_run else is_on
    text = f"disks: {AT_REST}" if is_on else "disks need not be encrypted, and S3 refuses server-side encryption"
    _say(options, {"at_rest": at_rest}, "that would succeed; nothing was changed" if options.dry_run else text)
    return 0


def _user_flags(parser: Parser) -> None:
    parser.add_argument("user", help="the user's name")


def _new_key_flags(parser: Parser) -> None:
    parser.add_argument(
        "--for",
        dest="seconds",
        type=flags.duration,
        metavar="TIME",
        help="the key expires after this time, such as 30d",
    )
    parser.add_argument(
        "--access-key", metavar="ID", help="an S3 access key of your choice; its secret key is read from stdin"
    )


def _rights_flags(parser: Parser) -> None:
    _user_flags(parser)
    parser.add_argument(
        "--allow",
        action="append",
        metavar="PREFIX:RIGHTS",
        help="grant read, write, list, delete, all or manage on a bucket, a folder/ or a prefix*, as in "
        "reports/:read,list; can be repeated",
    )
    parser.add_argument(
        "--policy",
        action="append",
        default=[],
        type=_policy_name,
        metavar="NAME",
        help="attach a named policy; can be repeated",
    )
    parser.add_argument("--admin", action=argparse.BooleanOptionalAction, help="let the user do everything")
    parser.add_argument(
        "--gateway",
        action=argparse.BooleanOptionalAction,
        help="let the user act for any other user, as a gateway does",
    )


def _add_user_flags(parser: Parser) -> None:
    _rights_flags(parser)
    parser.add_argument(
        "--group", action="append", default=[], metavar="NAME", help="make the user a member; can be repeated"
    )
    _new_key_flags(parser)


def _user_key_flags(parser: Parser) -> None:
    _user_flags(parser)
    _new_key_flags(parser)
    limit = parser.add_mutually_exclusive_group()
    limit.add_argument(
        "--policy", type=_policy_name, metavar="NAME", help="the key may do only what this policy allows too"
    )
    limit.add_argument("--allow", action="append", metavar="PREFIX:RIGHTS", help="or these rules; can be repeated")
    limit.add_argument("--file", metavar="FILE", help="or this IAM document")


def _read_key(options: argparse.Namespace) -> None:
    _read_secret(options)
    allow = options.allow if options.file is None else _document(options.file)
    options.own_policy = None if allow is None else parse_policy("", allow)


def _list_flags(parser: Parser) -> None:
    parser.add_argument("user", nargs="?", help="only this user; users who are no admins name themselves")


def _change_flags(parser: Parser) -> None:
    _rights_flags(parser)
    parser.add_argument(
        "--detach", action="append", default=[], metavar="NAME", help="take a named policy away; can be repeated"
    )


def _enable_flags(parser: Parser) -> None:
    _user_flags(parser)
    parser.add_argument("--key", metavar="ID", help="only this key (see dfs user list)")


def _policy_flags(parser: Parser) -> None:
    parser.add_argument("policy", nargs="?", help="the policy's name; without it, all are listed")
    change = parser.add_mutually_exclusive_group()
    change.add_argument(
        "--allow", action="append", metavar="PREFIX:RIGHTS", help="set it to these rules; can be repeated"
    )
    change.add_argument("--file", metavar="FILE", help="set it to this IAM document")
    change.add_argument("--off", action="store_true", help="remove it")
    yes_flag(parser)


def _revoke_flags(parser: Parser) -> None:
    _user_flags(parser)
    parser.add_argument("--key", metavar="ID", help="revoke only this key (see dfs user list)")


def _protect_flags(parser: Parser) -> None:
    parser.add_argument("state", nargs="?", choices=("on", "off"), help="without it, the current state is shown")
    parser.add_argument("--off", action="store_true", help="the same as off")
    parser.add_argument("--dry-run", action="store_true", help="only list the hosts that connect without a login")
    parser.add_argument(
        "--at-rest",
        action="store_true",
        help="instead, admit only chunk servers with encrypted disks and answer SSE-S3; with off, end that",
    )


def _check_protect(options: argparse.Namespace) -> None:
    if options.off:
        if options.state == "on":
            raise UsageError("give either on or --off, not both")
        options.state = "off"


PROTECT = Command(protect, _protect_flags, _check_protect)
USER = (
    Action("list", "List the users with their rights and keys.", Command(user, _list_flags)),
    Action(
        "add",
        "Create a user, and print the login and the S3 keys.",
        Command(user, _add_user_flags, before=_read_secret),
    ),
    Action("change", "Change a user's rights. --allow replaces all rules.", Command(user, _change_flags)),
    Action(
        "key",
        "Create another login for a user, or for yourself. The older ones keep working.",
        Command(user, _user_key_flags, before=_read_key),
    ),
    Action(
        "policy",
        "List, set or remove named policies. A change applies to all who have the policy, so it asks first.",
        Command(policy, _policy_flags, before=_read_document),
    ),
    Action("group", "List or change groups. Their members have their policies.", GROUP),
    Action("why", "Tell whether a request is allowed, and which statement decides.", WHY),
    Action("disable", "Stop a user or a key from working, until it is enabled.", Command(user, _enable_flags)),
    Action("enable", "Let a disabled user or key work again.", Command(user, _enable_flags)),
    Action("revoke", "Revoke a user's keys at once. The user and the rights remain.", Command(user, _revoke_flags)),
    Action("remove", "Remove a user and all of the user's keys.", Command(user, _user_flags)),
)

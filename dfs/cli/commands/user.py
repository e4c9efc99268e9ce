"""`dfs user` and `dfs protect`: who may do what."""

from __future__ import annotations

import argparse
import getpass
import sys
import time
from typing import Any

from dfs.cli import flags
from dfs.cli.command import Action, Command, Parser
from dfs.cli.commands.status import AT_REST, OPEN
from dfs.cli.errors import UsageError
from dfs.cli.output import print_json, printable, table
from dfs.client.admin.users import show_rule
from dfs.client.api import Client
from dfs.client.errors import BadRequest, PermissionDenied
from dfs.client.logins import Login
from dfs.protocol.messages.users import ADMIN, Account, ChosenKey, KeyInfo, User
from dfs.protocol.security.logins import access_key_id, check_chosen, is_chosen, key_number
from dfs.runtime.units import format_duration

MAX_INPUT = 4096
PROTECTION = {True: "protected: nobody gets in without a login", False: OPEN}


def describe(user: User) -> dict[str, Any]:
    """For ``--json``."""
    return {"user": user.name, "admin": user.admin, "gateway": user.gateway, "allow": [*map(show_rule, user.rules)]}


def rights(user: User) -> str:
    """For people."""
    words = ["gateway"] * user.gateway + [printable(show_rule(rule)) for rule in user.rules]
    return "everything" if user.admin else " ".join(words) or "none"


def secrets(login: Login) -> dict[str, str]:
    """For ``--json``."""
    return {
        "user": login.user,
        "login": login.line(),
        "access_key_id": login.access_key_id,
        "secret_access_key": login.secret_access_key,
    }


def s3_exports(login: Login) -> str:
    """Its S3 keys, as lines for a shell."""
    return f"export AWS_ACCESS_KEY_ID={login.access_key_id}\nexport AWS_SECRET_ACCESS_KEY={login.secret_access_key}"


async def user(client: Client, options: argparse.Namespace) -> int:
    """`dfs user`."""
    users = client.users
    match options.action:
        case "list":
            _show_accounts(await users.list(), options.json)
        case "add":
            allow, admin, gateway = options.allow or (), bool(options.admin), bool(options.gateway)
            if not (allow or admin or gateway):
                raise UsageError("say what the user may do", "give --allow PREFIX:RIGHTS, as in reports/:read,list")
            adding = users.add(
                options.user, allow, admin=admin, gateway=gateway, lifetime=options.seconds, s3_keys=options.s3_keys
            )
            _show_login(await adding, options)
        case "key":
            _show_login(await users.new_key(options.user, options.seconds, options.s3_keys), options)
        case "change":
            if (options.allow, options.admin, options.gateway) == (None, None, None):
                raise UsageError("say what to change", "see dfs user change --help")
            changed = await users.change(options.user, options.allow, admin=options.admin, gateway=options.gateway)
            _say(options, describe(changed), f"rights of {changed.name}: {rights(changed)}")
        case "revoke":
            await users.revoke(options.user, None if options.key is None else await _key(client, options.key))
            text = f"revoked {options.key or 'all keys'} of {options.user}"
            _say(options, {"user": options.user, "revoked": options.key or "all"}, text)
        case "remove":
            await users.remove(options.user)
            _say(options, {"user": options.user, "removed": True}, f"removed {options.user}; the files stay")
    return 0


async def _key(client: Client, text: str) -> int:
    if is_chosen(text):
        for account in await client.users.list():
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


def _read_secret(options: argparse.Namespace) -> None:
    """The secret of --access-key comes from stdin, so that it is in no list of processes and in no shell's history."""
    options.s3_keys = None
    if options.access_key is None:
        return
    try:
        typed = getpass.getpass("secret key (it is not shown): ") if sys.stdin.isatty() else sys.stdin.read(MAX_INPUT)
        options.s3_keys = options.access_key, typed.rstrip("\r\n")
        check_chosen(ChosenKey(options.access_key, options.s3_keys[1].encode()))
    except (BadRequest, UnicodeError, EOFError) as error:
        message, hint = (error.message, error.hint) if isinstance(error, BadRequest) else ("no secret key was read", "")
        raise UsageError(message, hint or "give it on stdin, as in `dfs user add ... < FILE`") from None


def _show_login(login: Login, options: argparse.Namespace) -> None:
    """Only the line goes to stdout, so that it can be piped."""
    if options.json:
        print_json(secrets(login) | ({"chosen_access_key_id": options.access_key} if options.s3_keys else {}))
        return
    print(login.line(), flush=True)
    print(f"Give this line to {login.user} for `dfs login`. It is a secret, and is not shown again.", file=sys.stderr)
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
                | ({"chosen_id": key.access_key} if key.access_key else {})
                for key in account.keys
            ]
            print_json({**describe(account.user), "keys": keys})
        shown = ["from the cluster's key"] * (account.user == ADMIN) + [*map(_show_key, account.keys)]
        rows.append((account.user.name, rights(account.user), ", ".join(shown) or "none"))
    if not as_json:
        print(table(rows))


def _show_key(key: KeyInfo) -> str:
    until = time.strftime(" until %Y-%m-%d %H:%M", time.localtime(key.expires_ms / 1000)) if key.expires_ms else ""
    return (key.access_key or access_key_id(key.number)) + until


async def protect(client: Client, options: argparse.Namespace) -> int:
    """`dfs protect`."""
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
        help="grant read, write, list, delete, all or manage on a prefix, as in reports/:read,list; can be repeated",
    )
    parser.add_argument("--admin", action=argparse.BooleanOptionalAction, help="let the user do everything")
    parser.add_argument(
        "--gateway",
        action=argparse.BooleanOptionalAction,
        help="let the user act for any other user, as a gateway does",
    )


def _add_user_flags(parser: Parser) -> None:
    _rights_flags(parser)
    _new_key_flags(parser)


def _user_key_flags(parser: Parser) -> None:
    _user_flags(parser)
    _new_key_flags(parser)


def _revoke_flags(parser: Parser) -> None:
    _user_flags(parser)
    parser.add_argument("--key", metavar="ID", help="revoke only this key (see dfs user list)")


def _protect_flags(parser: Parser) -> None:
    parser.add_argument("state", nargs="?", choices=("on", "off"), help="without it, the current state is shown")
    parser.add_argument("--dry-run", action="store_true", help="only list the hosts that connect without a login")
    parser.add_argument(
        "--at-rest",
        action="store_true",
        help="instead, admit only chunk servers with encrypted disks and answer SSE-S3; with off, end that",
    )


PROTECT = Command(protect, _protect_flags)
USER = (
    Action("list", "List the users with their rights and keys.", Command(user)),
    Action(
        "add",
        "Create a user, and print the login and the S3 keys.",
        Command(user, _add_user_flags, before=_read_secret),
    ),
    Action("change", "Change a user's rights. --allow replaces all rules.", Command(user, _rights_flags)),
    Action(
        "key",
        "Create another login for a user. The older ones keep working.",
        Command(user, _user_key_flags, before=_read_secret),
    ),
    Action("revoke", "Revoke a user's keys at once. The user and the rights remain.", Command(user, _revoke_flags)),
    Action("remove", "Remove a user and all of the user's keys.", Command(user, _user_flags)),
)

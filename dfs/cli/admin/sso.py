"""`dfs sso`: the OpenID Connect providers with which people and jobs sign in."""

import argparse
import sys
from functools import partial
from typing import Any

from dfs.cli import flags
from dfs.cli.command import Action, Command, Parser
from dfs.cli.confirm import add_or_replace, yes_flag
from dfs.cli.errors import UsageError
from dfs.cli.output import print_json, printable, table
from dfs.client.api import Client
from dfs.client.oidc.claims import show_claim_rule
from dfs.codec.text import text_of
from dfs.protocol.messages import Provider
from dfs.protocol.messages.sign_on import MAX_AUTHORITY
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_duration


async def add(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    adding = partial(
        client.providers.add,
        options.provider,
        options.issuer,
        options.client_id,
        options.rules,
        secret=options.secret,
        scope=options.scope,
        name_claim=options.name_claim,
        lifetime=options.seconds,
        authority=options.authority,
    )
    provider = await add_or_replace(options, runtime, adding)
    await _show(client, [provider], options)
    if provider.endpoints.authorization and not options.json:
        print("Allow the redirect address at the provider, with the host name by which people open the console.")
    return 0


async def list_providers(client: Client, options: argparse.Namespace) -> int:
    await _show(client, await client.providers.list(), options)
    return 0


async def end_keys(client: Client, options: argparse.Namespace) -> int:
    name = options.provider
    removes = options.action == "remove"
    await (client.providers.remove if removes else client.providers.revoke)(name)
    if options.json:
        print_json({"provider": name, "removed": removes})
    else:
        print(f"{'removed the provider; ' * removes}all sign-ins and temporary keys from {name} have ended")
    return 0


async def _show(client: Client, providers: list[Provider], options: argparse.Namespace) -> None:
    gateways = sorted({each.url for each in (await client.status()).gateways}) or ["https://GATEWAY"]
    documents = [_describe(each, gateways) for each in providers]
    if options.json:
        print_json({"providers": documents})
        return
    for each in documents:
        rows = [(key.replace("_", " "), each[key]) for key in ("issuer", "client_id", "scope", "name_claim")]
        rows += [("sign-ins last", format_duration(each["lifetime_ms"] / 1000))]
        rows += [(key.removesuffix("s"), text) for key in ("rules", "calls", "redirects") for text in each[key]]
        print(each["name"], table([(key, printable(text)) for key, text in rows if text], "  "), sep="\n")
    if not documents:
        print("there is no provider; add one with `dfs sso add`")


def _describe(provider: Provider, gateways: list[str]) -> dict[str, Any]:
    endpoints = provider.endpoints
    return {
        "name": provider.name,
        "issuer": provider.issuer,
        "client_id": provider.client_id,
        "scope": provider.scope,
        "name_claim": provider.name_claim or None,
        "lifetime_ms": provider.lifetime_ms,
        "rules": [*map(show_claim_rule, provider.rules)],
        "calls": [url for url in (endpoints.keys, endpoints.token, endpoints.userinfo, endpoints.device) if url],
        "redirects": [f"{url}/_console/sso/{provider.name}" for url in gateways if endpoints.authorization],
    }


def _read_files(options: argparse.Namespace) -> None:
    options.secret = _text_of(options.secret_file)
    certificates = _text_of(options.ca_file, has_notes=True)
    options.authority = certificates.encode("ascii", "replace").decode()  # ssl takes only ASCII, even in the notes


def _text_of(path: str | None, has_notes: bool = False) -> str:
    if path is None:
        return ""
    try:
        with open(sys.stdin.fileno() if path == "-" else path, "rb", closefd=path != "-") as file:
            content = file.read(MAX_AUTHORITY + 1)
        text = text_of(content, has_notes=has_notes).strip()
    except (OSError, UnicodeError) as error:
        raise UsageError(f"cannot read {path}: {getattr(error, 'strerror', 'it is not UTF-8')}", "") from None
    if not text or len(content) > MAX_AUTHORITY:
        raise UsageError(f"{path} is empty, or longer than {MAX_AUTHORITY >> 10} KiB", "check the file")
    return text


def _name_flag(parser: Parser) -> None:
    parser.add_argument("provider", metavar="NAME", help='its name, as the console shows it in "Sign in with NAME"')


def _add_flags(parser: Parser) -> None:
    _name_flag(parser)
    parser.add_argument("issuer", metavar="ISSUER", help="its address, as in https://id.example.com/realms/home")
    parser.add_argument("--client-id", required=True, metavar="ID", help="of dfs there; tokens need it as audience")
    parser.add_argument("--secret-file", metavar="FILE", help="holds the client secret, if there is one; - is stdin")
    parser.add_argument(
        "--rule",
        dest="rules",
        action="append",
        required=True,
        metavar="CLAIM=VALUE:POLICY",
        help="give a named policy to whoever has this claim, as in groups=staff:readwrite; can be repeated",
    )
    parser.add_argument(
        "--for", dest="seconds", type=flags.duration, metavar="TIME", help="how long a sign-in lasts (default 12h)"
    )
    parser.add_argument(
        "--scope", default="", metavar="WORDS", help="ask for these scopes (default: profile, email, the rules' claims)"
    )
    parser.add_argument(
        "--name-claim", default="", metavar="CLAIM", help="a unique claim that stands for ${aws:username} (default sub)"
    )
    parser.add_argument("--ca-file", metavar="FILE", help="trust this certificate authority for the provider")
    yes_flag(parser)


SSO = (
    Action(
        "add",
        "Add an OpenID Connect provider. It asks before it replaces one.",
        Command(add, _add_flags, before=_read_files),
    ),
    Action("list", "Show the providers, their rules, and the addresses that gateways call.", Command(list_providers)),
    Action("revoke", "Revoke all sign-ins and temporary keys from a provider.", Command(end_keys, _name_flag)),
    Action("remove", "Remove a provider, and revoke its sign-ins and keys.", Command(end_keys, _name_flag)),
)

"""The lines of `dfs status` about folders: what is public, what S3 clients do not find, and what history holds."""

from contextlib import suppress
from typing import Any

from dfs.cli.output import printable
from dfs.client.admin.status import ask
from dfs.client.errors import DFSError
from dfs.client.logins import Login
from dfs.client.names import BUCKET_NAMES, is_bucket_name
from dfs.protocol.messages import FilePage, ListFiles, ListPublic, ListUsage, PublicPage, Rule, UsagePage
from dfs.protocol.rights.rules import right_names
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_size

TOP_NAMES = 1000  # at most so many names of the top level are checked
SHOWN = 5


async def exposure(runtime: Runtime, status: dict[str, Any], login: Login | None) -> dict[str, Any]:
    """Ask the leader for the public prefixes, the space of history and the names that S3 clients do not see, as further
    fields of the status document.  A field is missing if this user may not know it.
    """
    found: dict[str, Any] = {}
    for address in [member["address"] for member in status["meta"] if member["name"] == status["leader"]]:
        with suppress(DFSError):
            page = await ask(runtime, address, ListPublic(""), PublicPage, login)
            rules: list[Rule] = [*page.rules]
            while page.next:
                page = await ask(runtime, address, ListPublic(page.next), PublicPage, login)
                rules += page.rules
            found["public"] = [{"prefix": rule.prefix, "rights": right_names(rule.rights)} for rule in rules]
        with suppress(DFSError):
            found["past"] = await _past(runtime, address, login)
        if status.get("gateways"):
            with suppress(DFSError):
                top = await ask(runtime, address, ListFiles("", b"", TOP_NAMES, "/"), FilePage, login)
                folders = [folder for folder in top.folders if not is_bucket_name(folder[:-1])]
                found["not_in_s3"] = folders + [info.name for info in top.files]
    return found


async def _past(runtime: Runtime, address: str, login: Login | None) -> list[dict[str, Any]]:
    """The folders whose versions, window or snapshots hold files, the largest first."""
    sizes = dict[str, int]()
    token = b""
    while True:
        page = await ask(runtime, address, ListUsage("", token), UsagePage, login)
        sizes |= {each.folder: each.past.version_space + each.past.held_bytes for each in page.folders if each.past}
        if not (token := page.token):
            return [{"folder": name, "bytes": sizes[name]} for name in sorted(sizes, key=lambda name: -sizes[name])]


def _some(items: list[str]) -> str:
    more = f" and {len(items) - SHOWN} more" if len(items) > SHOWN else ""
    return printable(", ".join(items[:SHOWN])) + more


def exposure_lines(document: dict[str, Any]) -> list[str]:
    lines = []
    if rules := [f"{rule['prefix']} ({', '.join(rule['rights'])})" for rule in document.get("public", ())]:
        lines.append(f"public  {_some(rules)}; `dfs public` shows and changes this")
    if names := document.get("not_in_s3"):
        lines.append(f"S3      clients will not see {_some(names)}: they list only buckets, and {BUCKET_NAMES}")
    if held := [f"{each['folder'] or '/'} ({format_size(each['bytes'])})" for each in document.get("past", ())]:
        lines.append(f"history {_some(held)} in older versions and snapshots; see `dfs history drop --help`")
    return lines

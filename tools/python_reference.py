"""Write doc/reference/python.md from the signatures and docstrings of the API: `make docs` runs this."""

import inspect
import re
from annotationlib import Format
from collections import ChainMap
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, get_type_hints

import attrs

from dfs.client import aio, api, blocking, errors, results
from dfs.client.backup import mirrors
from dfs.client.many_files import many
from dfs.client.past import history
from dfs.client.progress import Progress
from dfs.client.remote_file import RemoteFile
from dfs.client.threaded.output_file import OutputFile
from dfs.client.threaded.reactor_thread import GROUP_MAKERS, Calls
from dfs.client.watch import FileEvent
from dfs.protocol import messages as m
from dfs.protocol.messages import FileInfo, Source
from dfs.protocol.values import Lock, Properties

PAGE = Path(__file__).resolve().parent.parent / "doc" / "reference" / "python.md"
VALUES: tuple[type, ...] = (FileInfo, Properties, Source)
VALUES += (results.UploadResult, results.DownloadResult, Progress, many.Pair, many.Ended, FileEvent)
VALUES += (results.SyncResult, results.Mismatch, mirrors.MirrorStatus, results.RoundResult, results.CheckResult)
VALUES += (results.RestoreResult, results.LostResult, results.CopyTime, results.PruneResult)
VALUES += (mirrors.Target, results.TargetTest, results.MirrorSetUp, results.TrialResult)
VALUES += (m.Moment, history.Difference, history.UndoResult, m.Snapshot, m.Schedule, m.Version, Lock, m.Locking)
ASYNCIO_CLASSES: dict[type, type] = {api.Client: aio.AsyncioClient, RemoteFile: aio.AsyncioFile}

COMMON = (
    "connect",
    "fs.upload",
    "fs.download",
    "fs.read",
    "fs.open",
    "fs.create",
    "fs.list",
    "fs.level",
    "fs.matching",
    "fs.stat",
    "fs.delete",
    "fs.rename",
    "fs.copy",
    "fs.trash",
    "fs.restore",
    "fs.sync",
    "fs.trees.upload",
    "fs.trees.download",
    "fs.trees.delete",
    "fs.close",
)
"""The calls that most programs need.  The page has them first, in this order, and not again in their sections."""

PLUMBING = {
    "fs.acting_as",
    "fs.store_edit",
    "file.seek_data",
    "file.seek_hole",
    "fs.free_space",
    "fs.takes_drafts",
    "fs.may_share",
    "fs.close_draft",
    "fs.membership.join",
    "fs.mirrors.buckets",
    "fs.mirrors.claim",
    "fs.mirrors.find",
    "fs.mirrors.finish_round",
    "fs.mirrors.move",
    "fs.mirrors.note",
    "fs.mirrors.note_history",
    "fs.mirrors.note_shared_disk",
    "fs.mirrors.open_target",
    "fs.mirrors.records",
    "fs.mirrors.add_disk",
    "fs.mirrors.report_test",
    "fs.mirrors.restore_account",
    "fs.mirrors.restore_provider",
    "fs.mirrors.sealed_users",
    "fs.monitor.lineage",
    "fs.monitor.look",
    "fs.monitor.look_at",
    "fs.monitor.look_at_members",
    "fs.monitor.poll_members",
    "fs.monitor.poll_notifications",
    "fs.monitor.record_space",
    "fs.monitor.report",
    "fs.monitor.report_disks",
    "fs.monitor.report_kept_copies",
    "fs.monitor.report_witness",
    "fs.monitor.used_space",
    "fs.notify.backlog",
    "fs.notify.keep_feed",
    "fs.notify.keep_position",
    "fs.notify.subscriptions",
    "fs.providers.admit",
    "fs.providers.registrations",
    "fs.users.body_key",
    "fs.users.check_signature",
    "fs.users.check_token",
    "fs.users.end_token",
    "fs.users.import_notes",
    "fs.users.report_refusals",
    "fs.users.set_import_note",
    "fs.users.set_public_block",
    "fs.users.set_public_policy",
    "fs.users.signer",
    "fs.users.signing_key",
    "fs.users.token_key",
}
"""Calls that only dfs's own gateways, servers and commands need.  The page leaves them out, and so does not promise
them."""

HEAD = """# Python reference

This page is generated from the code by `make docs`. To change it, change the docstrings in `dfs/client`.

```python
from dfs.client import blocking

with blocking.connect() as fs:
    fs.upload("data.csv", "reports/data.csv")
    print([info.name for info in fs.list("reports/")])
```

| module | for | a call | a listing, marked *iterator* below |
|---|---|---|---|
| `dfs.client.blocking` | scripts and notebooks | returns its result | returns a list |
| `dfs.client.aio` | asyncio | is awaited | is an async iterator; below `fs.folders` and the like, an awaited list |
| `dfs.client.api` | Twisted | is awaited | is an async iterator |

All three have the same calls, except where a call says otherwise. `connect` of `blocking` and `aio` takes no `reactor`.

Only what this page lists is promised to keep working.
The client has other calls, which dfs's own gateways and servers use.
"""


def prose(thing: Any) -> Iterator[str]:
    """A docstring as Markdown: its fields become a list."""
    text = inspect.getdoc(thing) or ""
    text = re.sub(r":(?:class|meth|func|mod|data):`~?(?:[\w.]+\.)?(\w+)`", r"`\1`", text).replace("``", "`")
    text = re.sub(r"^:(?:param|ivar) (\w+):", r"- `\1`:", text, flags=re.MULTILINE)
    text = re.sub(r"^:raises ([\w, ]+):( ?)", lambda m: f"- Raises {m[1]}{m[2] and ': '}", text, flags=re.MULTILINE)
    text = re.sub(r"\n {4}(?=\S)", " ", text.replace("::\n\n    ", ":\n\n\t")).replace("\t", "    ")
    yield re.sub(r" \([SR]\d+\)", "", re.sub(r"(?<=[.:;])  ", " ", text)) + "\n"


def call(name: str, function: Any, remark: str = "") -> str:
    """The heading, signature and docstring of one function."""
    signature = inspect.signature(function, annotation_format=Format.STRING)
    given = [each.replace(annotation=each.empty) for each in signature.parameters.values() if each.name != "self"]
    shown = re.sub(r"<function [^=]*?>(?=[,)])|<class [^>]*>", "...", str(inspect.Signature(given)))
    result = re.sub(r"\b(?:m|builtins)\.", "", signature.return_annotation).replace("Self", "Client")
    result = re.sub(r"^AsyncIterator\[(.*)\]$", r"iterator of \1", result)
    return "\n".join((f"### {name}\n\n`{name}{shown} -> {result}`{remark}\n", *prose(function)))


def calls(prefix: str, cls: type) -> dict[str, str]:
    """The entries of a class's public methods by name, the inherited ones first."""
    entries = {}
    for name, member in ChainMap(*(dict(vars(each)) for each in cls.__mro__)).items():
        if not name.startswith("_") and inspect.isfunction(member) and member.__doc__:
            entries[f"{prefix}.{name}"] = call(f"{prefix}.{name}", member, remark_on(cls, name))
    return entries


def remark_on(cls: type, name: str) -> str:
    """What a method's entry says of the three modules, if the table at the head of the page does not hold for it."""
    if cls is OutputFile:
        return " (only in `blocking`)"
    method = getattr(cls, name)
    result = inspect.signature(method, annotation_format=Format.STRING).return_annotation
    is_plain = not inspect.iscoroutinefunction(method) and "AsyncIterator" not in result
    if wrapper := ASYNCIO_CLASSES.get(cls):
        remarks = ["only in `api`"] * (not hasattr(wrapper, name)) + ["not awaited"] * is_plain
        return f" ({', '.join(remarks)})" if remarks else ""
    if name in GROUP_MAKERS:
        return " (not awaited)"
    return " (not awaited in `api`)" if is_plain else ""


def call_sections() -> Iterator[tuple[str, Iterable[str], dict[str, str]]]:
    """Each section of calls: its title, its introduction, and its entries by name."""
    yield "Options of connect", value(api.ClientOptions), {"connect": call("connect", api.connect)}

    files = calls("fs", api.Client)
    for name in ("create", "each"):
        files[f"fs.{name}"] = call(f"fs.{name}", getattr(blocking.BlockingClient, name), " (only in `blocking`)")
    yield "More calls of fs", (), files
    yield "Reading an open file", prose(RemoteFile), calls("file", RemoteFile)
    yield "Writing an open file", prose(OutputFile), calls("output", OutputFile)

    client = blocking.BlockingClient(None)  # type: ignore[arg-type]  # it is only looked at
    for name in vars(blocking.BlockingClient):
        if isinstance(getattr(client, name), Calls):
            cls = get_type_hints(getattr(api.Client, name).fget)["return"]
            yield f"fs.{name}", prose(cls), calls(f"fs.{name}", cls)


def value(cls: type) -> Iterator[str]:
    """A class of plain values with its fields."""
    yield f"### {cls.__name__}\n\nFields: {', '.join(f'`{field.name}`' for field in attrs.fields(cls))}.\n"
    yield from prose(cls)


def sections() -> Iterator[str]:
    """The whole page, paragraph by paragraph."""
    found = list(call_sections())
    all_entries = ChainMap(*(entries for _, _, entries in found))
    yield from (HEAD, "## The calls that most programs need\n")
    yield ", ".join(f"[`{name}`](#{name.replace('.', '')})" for name in COMMON) + "\n"
    yield from (all_entries[name] for name in COMMON)

    for title, introduction, entries in found:
        yield from (f"## {title}\n", *introduction)
        yield from (entry for name, entry in entries.items() if name not in COMMON and name not in PLUMBING)

    yield "## Values\n"
    for cls in VALUES:
        yield from value(cls)
    yield from ("## Errors\n", *prose(errors), "| error | is a | meaning |\n|---|---|---|")
    for name in errors.__all__:
        cls = getattr(errors, name)
        bases = ", ".join(f"`{base.__name__}`" for base in cls.__bases__)
        yield f"| `{name}` | {bases} | {' '.join(next(prose(cls)).split(chr(10) * 2)[0].split())} |"


def page() -> str:
    """The text of doc/reference/python.md."""
    return "\n".join(sections()) + "\n"


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")

"""Write doc/reference/python.md from the signatures and docstrings of the API: `make docs` runs this."""

from __future__ import annotations

import inspect
import re
from collections import ChainMap
from collections.abc import Iterator
from pathlib import Path
from typing import Any, get_type_hints

import attrs

from dfs.client import aio, api, blocking, errors, history, many, mirrors, results
from dfs.client.output_file import OutputFile
from dfs.client.progress import Progress
from dfs.client.reactor_thread import Calls
from dfs.client.remote_file import RemoteFile
from dfs.client.watch import FileEvent
from dfs.protocol import messages as m
from dfs.protocol.messages import FileInfo, Source
from dfs.protocol.values import Lock, Properties

PAGE = Path(__file__).resolve().parent.parent / "doc" / "reference" / "python.md"
VALUES: tuple[type, ...] = (FileInfo, Properties, Source)
VALUES += (results.UploadResult, results.DownloadResult, Progress, many.Pair, many.Ended, FileEvent)
VALUES += (results.SyncResult, results.Mismatch, mirrors.MirrorStatus, results.RoundResult, results.CheckResult)
VALUES += (results.RestoreResult,)
VALUES += (m.Moment, history.Difference, history.UndoResult, m.Snapshot, m.Schedule, m.Version, Lock, m.Locking)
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
"""


def prose(thing: Any) -> Iterator[str]:
    """A docstring as Markdown: its fields become a list."""
    text = inspect.getdoc(thing) or ""
    text = re.sub(r":(?:class|meth|func|mod|data):`~?(?:[\w.]+\.)?(\w+)`", r"`\1`", text).replace("``", "`")
    text = re.sub(r"^:(?:param|ivar) (\w+):", r"- `\1`:", text, flags=re.MULTILINE)
    text = re.sub(r"^:raises ([\w, ]+):( ?)", lambda m: f"- Raises {m[1]}{m[2] and ': '}", text, flags=re.MULTILINE)
    text = re.sub(r"\n {4}(?=\S)", " ", text.replace("::\n\n    ", ":\n\n\t")).replace("\t", "    ")
    yield re.sub(r" \([SR]\d+\)", "", re.sub(r"(?<=[.:;])  ", " ", text)) + "\n"


def call(name: str, function: Any, remark: str = "") -> Iterator[str]:
    """The heading, signature and docstring of one function."""
    signature = inspect.signature(function)
    given = [each.replace(annotation=each.empty) for each in signature.parameters.values() if each.name != "self"]
    shown = re.sub(r"<function [^=]*?>(?=[,)])|<class [^>]*>", "...", str(inspect.Signature(given)))
    result = re.sub(r"\b(?:m|builtins)\.", "", signature.return_annotation).replace("Self", "Client")
    result = re.sub(r"^AsyncIterator\[(.*)\]$", r"iterator of \1", result)
    yield f"### {name}\n\n`{name}{shown} -> {result}`{remark}\n"
    yield from prose(function)


def calls(prefix: str, cls: type) -> Iterator[str]:
    """All public methods of a class, the inherited ones first."""
    for name, member in ChainMap(*(dict(vars(each)) for each in cls.__mro__)).items():
        if not name.startswith("_") and inspect.isfunction(member) and member.__doc__:
            is_shared = cls is not api.Client or hasattr(aio.AsyncioClient, name)
            yield from call(f"{prefix}.{name}", member, "" if is_shared else " (only in `api`)")


def value(cls: type) -> Iterator[str]:
    """A class of plain values with its fields."""
    yield f"### {cls.__name__}\n\nFields: {', '.join(f'`{field.name}`' for field in attrs.fields(cls))}.\n"
    yield from prose(cls)


def sections() -> Iterator[str]:
    """The whole page, paragraph by paragraph."""
    yield from (HEAD, "## Connecting\n", *call("connect", api.connect), *value(api.ClientOptions))
    yield from ("## Files\n", *calls("fs", api.Client))
    for name in ("create", "each"):
        yield from call(f"fs.{name}", getattr(blocking.BlockingClient, name), " (only in `blocking`)")
    yield from ("## Reading an open file\n", *prose(RemoteFile), *calls("file", RemoteFile))
    yield from ("## Writing an open file\n", *prose(OutputFile), *calls("output", OutputFile))
    client = blocking.BlockingClient(None)  # type: ignore[arg-type]  # it is only looked at
    for name in vars(blocking.BlockingClient):
        if isinstance(getattr(client, name), Calls):
            cls = get_type_hints(getattr(api.Client, name).fget)["return"]
            yield from (f"## fs.{name}\n", *prose(cls), *calls(f"fs.{name}", cls))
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

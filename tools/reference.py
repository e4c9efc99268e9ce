"""Print the messages, errors, limits, settings and tables that the code declares.  `make docs` writes this to
.build/reference.txt.

    python tools/reference.py [messages] [errors] [limits] [settings] [records] [commands]

messages: each request with its code, fields, who may ask on which connection, and its answers; then answers and parts.
errors: code, what the caller may do, exit code, meaning.  limits: the bounds of the protocol.  settings: with defaults.
records, commands: what the tables of a metadata server and the payloads of its log hold, field by field.
"""

import argparse
from collections.abc import Iterator
from typing import Any

from dfs.codec import fields
from dfs.codec.compile import Codec
from dfs.metaserver.apply import answers
from dfs.metaserver.apply.table import CODECS
from dfs.metaserver.tables import schema
from dfs.protocol import errors, limits
from dfs.protocol.messages.table import TABLE
from dfs.protocol.values import Role
from dfs.runtime import options
from dfs.runtime.settings import Setting

SIZES = {"B": "u8", "H": "u16", "I": "u32", "Q": "u64"}


def describe(kind: Any) -> str:
    """Describe the type of a field in a few words: `u32`, `text(255)`, `list(Target, 16)`."""
    match kind:
        case fields.Layout(cls):
            return cls.__name__
        case fields.Items(inner, limit):
            return f"list({describe(inner)}, {limit})"
        case fields.Maybe(inner):
            return f"optional {describe(inner)}"
        case fields.Text(limit) | fields.Blob(limit):
            return f"{type(kind).__name__.lower()}({limit})"
        case fields.Raw(length):
            return f"{length} bytes"
        case fields.Flag():
            return "flag"
        case fields.Bits(place):
            return f"bit {place}"
        case fields.Choice(members):
            return "u8 (" + ", ".join(f"{int(member)} {member.name}" for member in members) + ")"
        case fields.Absent(value):
            return f"not written, {value!r}"
    return SIZES[kind.code]


def fields_of(layout: fields.Layout) -> str:
    """The fields of a class on one line."""
    return "    " + ("; ".join(f"{field.name} {describe(field.kind)}" for field in layout.fields) or "no fields")


def parts(layout: fields.Layout, found: dict[str, fields.Layout]) -> None:
    """Add the layouts of all classes that are nested in this layout to ``found``."""
    for field in layout.fields:
        kind = field.kind
        while isinstance(kind, fields.Maybe | fields.Items):
            kind = kind.kind
        if isinstance(kind, fields.Layout) and kind.cls.__name__ not in found:
            found[kind.cls.__name__] = kind
            parts(kind, found)


def messages() -> Iterator[str]:
    """Describe the requests and answers of the protocol, and the classes that they contain."""
    found: dict[str, fields.Layout] = {}
    for code, entry in sorted(TABLE.items()):
        layout = fields.layout_of(entry.cls)
        parts(layout, found)
        line = f"{code:#04x} {entry.cls.__name__}"
        if entry.senders:
            senders = "anyone" if entry.senders == set(Role) else ", ".join(role.name for role in entry.senders)
            line += f"  from {senders} on {entry.purpose.name if entry.purpose else 'any connection'}"
            line += "  answer: " + " or ".join(answer.__name__ for answer in entry.answers)
        yield line
        yield fields_of(layout)
    for name, layout in sorted(found.items()):
        yield f"part {name}"
        yield fields_of(layout)


def error_codes() -> Iterator[str]:
    """Describe each error of the protocol: its code, advice, exit code and meaning."""
    for code, cls in errors.BY_CODE.items():
        meaning = " ".join((cls.__doc__ or "").split())
        yield f"{code:2} {cls.__name__:16} {cls.advice.value:9} exit code {cls.exit_code}  {meaning}"


def bounds() -> Iterator[str]:
    """List the limits of the protocol.  A number with a decimal point is seconds, and any other is bytes or a count."""
    for name, value in vars(limits).items():
        if name.isupper():
            yield f"{name:20} {value:,}"


def settings() -> Iterator[str]:
    """Describe each setting with its flag, default and meaning."""
    for setting in vars(options).values():
        if isinstance(setting, Setting):
            yield f"{setting.name:22} {setting.flag:20} {setting.default or 'none':10} {setting.unit:8} {setting.help}"


def record_fields() -> Iterator[str]:
    """Describe the metadata tables and the fields of their records.  A version byte stands before the fields."""
    for name, table in schema.TABLES.items():
        yield f"{table.letter.decode():2} {name}  key {table.parts or 'none'}"
        if isinstance(table.codec, Codec):
            yield fields_of(table.codec.layout)


def command_fields() -> Iterator[str]:
    """Describe the commands of the Raft log, and the answers that are remembered for retries."""
    for title, codecs in (("", CODECS), ("answer ", answers.CODECS)):
        for code, codec in codecs.items():
            yield f"{title}{code:2} {codec.cls.__name__}  version {codec.version}"
            yield fields_of(codec.layout)


TOPICS = {
    "messages": messages,
    "errors": error_codes,
    "limits": bounds,
    "settings": settings,
    "records": record_fields,
    "commands": command_fields,
}


def main() -> None:
    parser = argparse.ArgumentParser(description="Print what the code declares.")
    parser.add_argument("topics", nargs="*", metavar="TOPIC", help=", ".join(TOPICS))
    topics = parser.parse_args().topics
    if not set(topics) <= set(TOPICS):
        parser.error(f"the topics are {', '.join(TOPICS)}")
    for topic in topics or TOPICS:
        print(f"== {topic} ==", *TOPICS[topic](), "", sep="\n")


if __name__ == "__main__":
    main()

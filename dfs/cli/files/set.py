"""`dfs set`: change a file's content type and its user-defined properties."""

import argparse

from attrs import evolve

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import UsageError
from dfs.cli.files.namespace import FIELDS, properties_of
from dfs.cli.output import print_error, print_json, printable
from dfs.client.api import Client
from dfs.client.errors import PreconditionFailed
from dfs.protocol.values import OwnProperty, Properties

MAX_TRIES = 10  # where others change the same file


async def set_properties(client: Client, options: argparse.Namespace) -> int:
    """`dfs set`: set the given properties of a file.  A key without a value is removed, and keys that are not given
    stay.
    """
    name, *words = options.names
    for word in words:
        if not word.partition("=")[0] or "=" not in word:
            raise UsageError(f"{word!r} is not a property", "write KEY=VALUE, or KEY= to remove it")
    given = dict(word.split("=", 1) for word in words)
    for tries in range(1, MAX_TRIES + 1):
        before = (await client.stat(name)).properties or Properties()
        own = {**{each.key: each.value for each in before.own}, **given}
        after = evolve(
            before,
            content_type=before.content_type if options.type is None else options.type,
            own=tuple(OwnProperty(key, value) for key, value in sorted(own.items()) if value),
        )
        try:
            info = await client.set_properties(name, after, former=before)
            break
        except PreconditionFailed:
            if tries == MAX_TRIES:
                raise
    for key in FIELDS:
        if given.get(key):
            print_error(0, f"{key} is stored as a property of your own; the file's {key} stays", "", options.json)
    if options.json:
        print_json({"name": info.name, "file_id": info.file_id, "properties": properties_of(info)})
    else:
        print(printable(f"{info.name}: {', '.join(f'{k}={v}' for k, v in properties_of(info).items())}"))
    return 0


def _set_flags(parser: Parser) -> None:
    parser.take_names("[flags] NAME [KEY=VALUE...]", "KEY= removes a property.")
    parser.add_argument("--type", help="the file's content type, such as text/csv")
    parser.add_argument("--off", action="store_true", help="remove the properties whose keys follow the name")


def _check(options: argparse.Namespace) -> None:
    flags.needs_names()(options)
    if options.off:
        name, *keys = options.names
        if not keys or options.type is not None or any("=" in key for key in keys):
            raise UsageError("--off takes keys without values", "as in `dfs set NAME KEY --off`")
        options.names = [name, *(f"{key}=" for key in keys)]


SET = Command(set_properties, _set_flags, _check)

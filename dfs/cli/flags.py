"""Types of values, and flags that several commands share."""

import argparse
from collections.abc import Callable

from dfs.cli.command import Command, Parser
from dfs.cli.errors import UsageError
from dfs.runtime.paths import check_local
from dfs.runtime.units import parse_age, parse_duration, parse_size
lazy from dfs.protocol.values import MAX_NAME


def size(text: str) -> int:
    """Parse a size such as 4MiB, for argparse.  The error is converted because argparse hides the message of a
    ValueError.
    """
    try:
        return parse_size(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def duration(text: str) -> float:
    """Parse a positive duration such as 10m into seconds, for argparse."""
    try:
        seconds = parse_duration(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    if seconds <= 0:
        raise argparse.ArgumentTypeError(f"{text!r} must be longer than 0 seconds")
    return seconds


def age(text: str) -> float:
    """Parse a duration that decides how long files live into seconds, for argparse."""
    try:
        return parse_age(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def at_least_one(text: str) -> int:
    """Parse a whole number of at least 1, for argparse."""
    if not (text.isascii() and text.isdigit()) or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} must be a whole number, at least 1")
    return int(text)


def not_negative(text: str) -> int:
    """Parse a whole number of at least 0, for argparse."""
    if not (text.isascii() and text.isdigit()):
        raise argparse.ArgumentTypeError(f"{text!r} must be a whole number, at least 0")
    return int(text)


def positive(text: str) -> float:
    """Parse a number above 0, for argparse."""
    try:
        number = float(text)
    except ValueError:
        number = 0.0
    if not 0.0 < number < 1e9:
        raise argparse.ArgumentTypeError(f"{text!r} must be a number above 0")
    return number


def file_id(text: str) -> int:
    """Parse a file id, which has at most 64 bits, for argparse."""
    number = not_negative(text)
    if number >= 1 << 64:
        raise argparse.ArgumentTypeError(f"{text!r} is not a file id: it has more than 64 bits")
    return number


def prefix(text: str) -> str:
    """Check for argparse that a name or prefix is valid UTF-8 and not too long."""
    try:
        length = len(text.encode("utf-8"))
    except UnicodeEncodeError:
        raise argparse.ArgumentTypeError("a name or prefix must be valid UTF-8") from None
    if length > MAX_NAME:
        raise argparse.ArgumentTypeError(f"names have at most {MAX_NAME} bytes, not {length}")
    return text


def local_path(text: str) -> str:
    """Check a path of this machine that the command may create, for argparse."""
    check_local(text)
    return text


def recursive(parser: Parser, text: str) -> None:
    """Declare the flag --recursive, with this help text."""
    parser.add_argument("-r", "--recursive", action="store_true", help=text)


def transfer(parser: Parser) -> None:
    """Declare --parallel and --skip-same, the flags of both put and get."""
    parser.add_argument(
        "--parallel", type=at_least_one, metavar="N", help="how many chunks or small files to transfer at once"
    )
    parser.add_argument(
        "--skip-same", action="store_true", help="with --recursive, skip files that already have the same bytes"
    )


def read_from(parser: Parser) -> None:
    """Declare the flag --read-from."""
    parser.add_argument(
        "--read-from", choices=("leader", "any"), help="which metadata servers answer reads (DFS_READ_FROM)"
    )


def key_file(parser: Parser) -> None:
    """Declare the flag --key-file."""
    parser.add_argument("--key-file", metavar="PATH", help="the cluster key file (default: that of the local cluster)")


def replication(parser: Parser) -> None:
    """Declare the flag --replication."""
    parser.add_argument(
        "--replication",
        type=at_least_one,
        metavar="N",
        help="keep N copies, whatever `dfs redundancy` says for the folder (DFS_REPLICATION)",
    )


def exact_name(parser: Parser) -> None:
    """Declare the flag --name, which takes a name that is never read as a pattern."""
    parser.add_argument("--name", action="append", help="the exact name of a file; it is not read as a pattern")


def needs_names(example: str = "", flag: str = "name", instead: str = "") -> Callable[[argparse.Namespace], None]:
    """Return a check for a Command that a file is named: by a plain name, by ``flag``, or by the flag ``instead``,
    which excludes plain names.
    """

    def check(options: argparse.Namespace) -> None:
        other = getattr(options, instead, None)
        if options.names and other:
            raise UsageError(f"give either --{instead} or plain names, not both", "")
        if not (options.names or other or getattr(options, flag, None)):
            usual = f"`dfs {options.typed} NAME`; `dfs ls` shows all names"
            raise UsageError("name a file", f"as in {example or usual}")

    return check


def common(default: object = argparse.SUPPRESS) -> Parser:
    """Return a parser of the flags that every command takes, before or after its name.  The parsers of subcommands
    suppress the defaults, so that they do not overwrite what was given earlier.
    """
    parser = Parser(add_help=False)
    parser.add_argument("--meta", metavar="HOST:PORT[,...]", default=default, help="the metadata servers (DFS_META)")
    parser.add_argument(
        "--dir",
        metavar="DIR",
        type=local_path,
        default=default,
        help="a disk of `dfs serve`, or the folder of `dfs cluster` (default ./dfs-cluster)",
    )
    parser.add_argument("--config", metavar="FILE", default=default, help="read settings from this TOML file")
    parser.add_argument(
        "--json",
        action="store_true",
        default=default if default is argparse.SUPPRESS else False,
        help="print one JSON document, or one per line for lists",
    )
    return parser


def parser_of(prog: str, text: str, command: Command) -> Parser:
    """The parser of one command's flags."""
    parser = Parser(prog=prog, description=text, parents=[common()])
    if command.flags is not None:
        command.flags(parser)
    return parser


def discard_unknown(parser: Parser) -> None:
    text = "go on even if the disk holds data of files that the cluster does not know, which `dfs rebuild` could add"
    parser.add_argument("--discard-unknown", action="store_true", help=text)

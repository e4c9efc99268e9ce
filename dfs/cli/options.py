"""The words of the command line: which commands there are, and what each takes.

Only the command that was typed is built, and nothing is imported for it but what reads words.
"""

from __future__ import annotations

import argparse
import difflib
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

from dfs import __version__
from dfs.cli.errors import UsageError

if TYPE_CHECKING:
    from dfs.runtime.settings import Setting

EPILOGUE = """exit codes: 0 done, 1 failed, 2 usage, 3 not found, 4 already exists, 5 cluster unavailable, 6 corrupt,
7 permission denied, 130 interrupted"""


class Parser(argparse.ArgumentParser):
    """A mistake is a UsageError; no option may be abbreviated, so that a new one never changes what a script means."""

    def __init__(self, **keywords: Any) -> None:
        super().__init__(**{"allow_abbrev": False, "formatter_class": argparse.RawDescriptionHelpFormatter, **keywords})
        self._takes_names = False

    def take_names(self, usage: str, examples: str) -> None:
        """Plain names may stand anywhere among the flags; they become ``names``."""
        self._takes_names = True
        self.usage = f"{self.prog} {usage}"
        if examples:
            self.description = f"{self.description}\n\n{examples}"

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> tuple[Any, list[str]]:
        """As argparse does it, but what is left over is a plain name or a mistake."""
        words, after = list(args), []
        if self._takes_names and "--" in words:
            cut = words.index("--")
            words, after = words[:cut], words[cut + 1 :]
        options, rest = super().parse_known_args(words, namespace)
        flags = [word for word in rest if word.startswith("-") and word != "-"]
        if flags or (rest and not self._takes_names):
            self.unknown(flags[0] if flags else rest[0])
        if self._takes_names:
            options.names = rest + after
        return options, []

    def unknown(self, word: str) -> NoReturn:
        """A word that means nothing here."""
        if not word.startswith("-"):
            raise UsageError(f"{word!r} means nothing here", f"see {self.prog} --help")
        flag = word.partition("=")[0]
        known = [name for name in self._option_string_actions if name.startswith("--")]
        near = OTHER_FLAGS.get(flag, "")
        if near not in known and not near.startswith("`"):
            near = next(iter(difflib.get_close_matches(flag, known, 1)), "")
        hint = f"did you mean {near}? " if near else ""
        raise UsageError(f"there is no flag {flag}", f"{hint}see {self.prog} --help")

    def error(self, message: str) -> NoReturn:
        hint = f"see {self.prog} --help"
        if message.endswith("expected one argument"):
            hint = f"a value that begins with a dash is written as in --name=-x; {hint}"
        raise UsageError(message, hint)


class Command(NamedTuple):
    """:ivar flags: declares what it takes; None where it has ``actions``, commands of its own.
    :ivar short: another name, the one that people type.
    """

    name: str
    text: str
    flags: Callable[[Parser], None] | None = None
    short: str = ""
    actions: tuple[Command, ...] = ()


def size(text: str) -> int:
    """A size for argparse, which shows only its own sentence on a ValueError."""
    from dfs.runtime.units import parse_size

    try:
        return parse_size(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def duration(text: str) -> float:
    """Seconds, more than none."""
    from dfs.runtime.units import parse_duration

    try:
        seconds = parse_duration(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    if seconds <= 0:
        raise argparse.ArgumentTypeError(f"{text!r} must be longer than nothing")
    return seconds


def age(text: str) -> float:
    """A duration after which files are deleted: a bare 30 must not mean seconds where days were meant."""
    if not text[-1:].isalpha() or text.endswith(("m", "M")):
        raise argparse.ArgumentTypeError(f"write {text!r} with a clear unit, as in 30d, 12h or 90min")
    return duration(text)


def listening(text: str) -> str:
    """An IPv4 address and a port."""
    from ipaddress import IPv4Address

    host, _, port = text.rpartition(":")
    with suppress(ValueError):
        if 0 < int(port) < 65536:
            return f"{IPv4Address(host or '127.0.0.1')}:{int(port)}"
    raise argparse.ArgumentTypeError(f"write {text!r} as in 9000, or 0.0.0.0:9000 to serve other machines")


def percent(text: str) -> float:
    """A share of a node's space."""
    try:
        number = float(text.removesuffix("%"))
    except ValueError:
        number = -1.0
    if not 0.1 <= number <= 50:
        raise argparse.ArgumentTypeError(f"{text!r} must be a percentage from 0.1 to 50")
    return number


def at_least_one(text: str) -> int:
    """A whole number from 1 on."""
    if not (text.isascii() and text.isdigit()) or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} must be a whole number from 1 on")
    return int(text)


def not_negative(text: str) -> int:
    """A whole number from 0 on."""
    if not (text.isascii() and text.isdigit()):
        raise argparse.ArgumentTypeError(f"{text!r} must be a whole number from 0 on")
    return int(text)


def positive(text: str) -> float:
    """A number above 0."""
    try:
        number = float(text)
    except ValueError:
        number = 0.0
    if not 0.0 < number < 1e9:
        raise argparse.ArgumentTypeError(f"{text!r} must be a number above 0")
    return number


def file_id(text: str) -> int:
    """The number of a file: 64 bits."""
    number = not_negative(text)
    if number >= 1 << 64:
        raise argparse.ArgumentTypeError(f"{text!r} is no file id: it has more than 64 bits")
    return number


def nodes(text: str) -> list[str]:
    """Names separated by commas, at least one."""
    found = [name for name in text.split(",") if name]
    if not found:
        raise argparse.ArgumentTypeError("name at least one node")
    return found


def prefix(text: str) -> str:
    """The beginning of a name: UTF-8, no longer than a name."""
    from dfs.protocol.values import MAX_NAME

    try:
        length = len(text.encode("utf-8"))
    except UnicodeEncodeError:
        raise argparse.ArgumentTypeError("a name is UTF-8, and so is its beginning") from None
    if length > MAX_NAME:
        raise argparse.ArgumentTypeError(f"names have at most {MAX_NAME} bytes, not {length}")
    return text


def common(default: object = argparse.SUPPRESS) -> Parser:
    """Options that stand before or after the subcommand: the inner ones leave no default behind."""
    parser = Parser(add_help=False)
    parser.add_argument("--meta", metavar="HOST:PORT[,...]", default=default, help="metadata servers (DFS_META)")
    parser.add_argument(
        "--dir", metavar="DIR", default=default, help="folder of a local cluster (default ./dfs-cluster)"
    )
    parser.add_argument("--config", metavar="FILE", default=default, help="settings as TOML")
    parser.add_argument(
        "--json",
        action="store_true",
        default=default if default is argparse.SUPPRESS else False,
        help="one JSON document on stdout, or one a line for lists",
    )
    return parser


def _recursive(parser: Parser, text: str) -> None:
    parser.add_argument("-r", "--recursive", action="store_true", help=text)


def _transfer(parser: Parser) -> None:
    parser.add_argument("--parallel", type=at_least_one, metavar="N", help="chunks, or small files, in flight")
    parser.add_argument(
        "--skip-same", action="store_true", help="with --recursive: pass over what is there with the same bytes"
    )


def _read_from(parser: Parser) -> None:
    parser.add_argument("--read-from", choices=("leader", "any"), help="metadata servers asked (DFS_READ_FROM)")


def _upload(parser: Parser) -> None:
    parser.take_names(
        "[flags] FILE... [FOLDER/]",
        """examples:
  dfs put a.csv                      store a file under its own name
  dfs put a.csv reports/may.csv      under another name
  dfs put a.csv b.csv reports/       several files into a folder of the cluster
  dfs put --recursive photos         a whole folder
  pg_dump shop | dfs put - shop.sql  what comes through a pipe""",
    )
    parser.add_argument(
        "--file", action="append", metavar="PATH", help="a file to store, beside the plain names; - is stdin"
    )
    parser.add_argument("--name", action="append", help="its name in the cluster; a folder where it ends in /")
    parser.add_argument("--replication", type=at_least_one, metavar="N", help="copies of each chunk (DFS_REPLICATION)")
    parser.add_argument("--chunk-size", type=size, metavar="SIZE", help="such as 4MiB (DFS_CHUNK_SIZE)")
    _transfer(parser)
    _recursive(parser, "store folders with every file below them")
    parser.add_argument(
        "--resume", action=argparse.BooleanOptionalAction, default=True, help="go on where a former try stopped"
    )
    parser.add_argument("-f", "--force", action="store_true", help="replace files that are there, each in one step")
    parser.add_argument("--append", action="store_true", help="add to the end of the file that has the name")
    parser.add_argument(
        "--if-match",
        type=file_id,
        metavar="VERSION",
        help="replace the file only while it is this version (its file id)",
    )


def _append(parser: Parser) -> None:
    parser.take_names(
        "[flags] FILE NAME",
        """examples:
  dfs append today.log logs/year.log  the same as `dfs put --append`; a NAME that is not there is made
  date | dfs append - logs/runs       what comes through a pipe""",
    )
    parser.add_argument("--replication", type=at_least_one, metavar="N", help="copies of each chunk (DFS_REPLICATION)")


def _as_upload(options: argparse.Namespace) -> None:
    """Turn the options of `dfs append` into those of `dfs put --append`."""
    if len(options.names) != 2:
        raise UsageError("name one file of this machine and one of the cluster", "as in `dfs append FILE NAME`")
    parser, (path, name), options.command = Parser(), options.names, "upload"
    _upload(parser)
    parser.parse_args(["--append", f"--file={path}", f"--name={name}"], options)


def _download(parser: Parser) -> None:
    parser.take_names(
        "[flags] NAME... [FOLDER/]",
        """examples:
  dfs get reports/may.csv            fetch a file into this folder
  dfs get reports/may.csv here/      into another folder
  dfs get 'reports/*.csv' here/      all that match; quote the pattern
  dfs get --recursive photos         a whole folder
  dfs get shop.sql - | psql shop     to stdout""",
    )
    parser.add_argument("--name", action="append", help="a file to fetch, taken as it stands: no pattern")
    parser.add_argument("--out", metavar="PATH", help="the file or folder to write; - is stdout")
    _transfer(parser)
    _recursive(parser, "fetch folders with every file below them")
    parser.add_argument("-f", "--force", action="store_true", help="overwrite existing files")
    parser.add_argument(
        "--sync",
        action="store_true",
        help="end only when the files are on disk; without it a power cut of this machine soon afterwards may leave "
        "them short or with zeros in them, so use it before you delete them from the cluster",
    )
    _read_from(parser)


def _list(parser: Parser) -> None:
    parser.take_names(
        "[flags] [FOLDER/ or NAME...]",
        """examples:
  dfs ls                 every file
  dfs ls /               the files and folders of the top level
  dfs ls -l reports/     those of a folder, with sizes
  dfs ls 'reports/*.csv' what matches; quote the pattern""",
    )
    _read_from(parser)
    parser.add_argument("--prefix", default="", metavar="P", type=prefix, help="all files whose name begins so")
    parser.add_argument("-l", "-lh", "-la", "-al", dest="table", action="store_true", help="a table with sizes")
    parser.add_argument("--long", action="store_true", help="for scripts: file id, size in bytes, copies, time, name")
    parser.add_argument("-r", "-R", "--recursive", action="store_true", help="every file below the folders")
    parser.add_argument("--limit", type=not_negative, metavar="N", help="at most so many")


def _cat(parser: Parser) -> None:
    parser.take_names("[flags] NAME...", "")
    parser.add_argument("--name", action="append", help="a file, taken as it stands: no pattern")
    parser.add_argument("--parallel", type=at_least_one, metavar="N", help="chunks in flight")
    _read_from(parser)


def _head(parser: Parser) -> None:
    parser.take_names("[flags] NAME...", "")
    parser.add_argument("--name", action="append", help="a file, taken as it stands: no pattern")
    amount = parser.add_mutually_exclusive_group()
    amount.add_argument("-n", "--lines", type=not_negative, default=10, metavar="N", help="so many lines (default 10)")
    amount.add_argument("-c", "--bytes", type=size, metavar="SIZE", help="so many bytes")
    parser.set_defaults(follow=False)


def _tail(parser: Parser) -> None:
    _head(parser)
    parser.add_argument("-f", "-F", "--follow", action="store_true", help="go on as the file grows or is replaced")


def _sync(parser: Parser) -> None:
    parser.epilog = """examples:
  dfs sync photos dfs:photos            store what is new or changed
  dfs sync dfs:photos photos --delete   fetch it, and remove what the cluster lacks"""
    parser.add_argument("source", metavar="FROM", help="a folder; that of the cluster is written dfs:FOLDER")
    parser.add_argument("target", metavar="TO", help="the folder that gets the same contents")
    parser.add_argument("--delete", action="store_true", help="remove from TO what FROM lacks")
    parser.add_argument("-n", "--dry-run", action="store_true", help="show what differs; nothing is changed")
    parser.add_argument("-c", "--checksum", action="store_true", help="compare bytes even where size and time agree")
    parser.add_argument(
        "--exclude", action="append", default=[], metavar="PATTERN", help="leave alone what matches, such as '*.tmp'"
    )
    parser.add_argument("--replication", type=at_least_one, metavar="N", help="copies of each chunk (DFS_REPLICATION)")
    parser.add_argument("--parallel", type=at_least_one, metavar="N", help="chunks, or small files, in flight")


def _mount(parser: Parser) -> None:
    parser.add_argument("folder", metavar="FOLDER", help="an empty or new folder of this machine")
    parser.add_argument("--prefix", default="", metavar="P", type=prefix, help="only this folder of the cluster")
    parser.add_argument("--read-only", action="store_true", help="refuse every change")
    parser.add_argument("--allow-other", action="store_true", help="other users of this machine may use it, as you")
    parser.add_argument("-f", "--foreground", action="store_true", help="stay until it is unmounted, as for systemd")
    parser.add_argument("--replication", type=at_least_one, metavar="N", help="copies of new files (DFS_REPLICATION)")


def _delete(parser: Parser) -> None:
    parser.take_names("[flags] NAME...", "")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--name", action="append", help="a file, taken as it stands: no pattern")
    which.add_argument("--id", action="append", metavar="FILE_ID", type=file_id, help="a file by its number")
    _recursive(parser, "remove folders with every file below them")


def _rename(parser: Parser) -> None:
    parser.take_names("[flags] NAME... NEW-NAME or FOLDER/", "")
    parser.add_argument("--name", action="append", help="a file, taken as it stands: no pattern")
    parser.add_argument("--to", metavar="NAME", help="the new name; a folder where it ends in /")
    parser.add_argument("-f", "--force", action="store_true", help="replace a file that has that name already")
    _recursive(parser, "every file below a folder")


def _compose(parser: Parser) -> None:
    examples = "  dfs compose 'day/*.csv' all.csv\n  dfs compose --offset 1GiB --length 10MiB disk.img sample"
    parser.take_names("[flags] NAME... NEW-NAME", examples)
    parser.add_argument("--offset", type=size, default=0, metavar="SIZE", help="skip so many bytes of each file")
    parser.add_argument("--length", type=size, metavar="SIZE", help="take so many bytes of each file")
    parser.add_argument("-f", "--force", action="store_true", help="replace a file that has the new name")
    parser.add_argument("--if-match", type=file_id, metavar="VERSION", help="replace it only while it is this version")


def _stat(parser: Parser) -> None:
    parser.take_names("[flags] NAME...", "")
    parser.add_argument("--name", action="append", help="a file, taken as it stands: no pattern")
    _read_from(parser)


def _fsck(parser: Parser) -> None:
    parser.add_argument("--prefix", default="", metavar="P", type=prefix, help="only files whose name begins so")
    parser.add_argument("--deep", action="store_true", help="read and verify every replica")
    parser.add_argument("--repair", action="store_true", help="as --deep; have bad replicas quarantined and replaced")
    parser.add_argument("--parallel", type=at_least_one, metavar="N", help="replicas read at once (default 4)")


def _key_file(parser: Parser) -> None:
    parser.add_argument("--key-file", metavar="PATH", help="the cluster's key (default: the local cluster's)")


def _retire(parser: Parser) -> None:
    _key_file(parser)
    parser.add_argument("--force", action="store_true", help="also if that shuts out servers that do not answer")


def _rebuild(parser: Parser) -> None:
    parser.add_argument("--chunk-servers", metavar="HOST:PORT[,...]", help="all of them (default: the local cluster's)")
    _key_file(parser)
    parser.add_argument("--dry-run", action="store_true", help="say what would be recovered; nothing is changed")
    parser.add_argument("--allow-missing", action="store_true", help="go on without chunk servers that do not answer")


def _explain(parser: Parser) -> None:
    parser.take_names("[flags] NAME...", "")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--name", action="append", help="every chunk of a file")
    which.add_argument("--chunk", metavar="ID", help="one chunk: FILE_ID/INDEX, or its id, which is looked for")
    parser.add_argument("--index", type=not_negative, metavar="N", help="with --name: one chunk only")
    parser.add_argument(
        "--all-nodes", action="store_true", help="a verdict on each node, also where nothing is missing"
    )


def _whatif(parser: Parser) -> None:
    what = parser.add_mutually_exclusive_group(required=True)
    what.add_argument(
        "--lose", action="extend", metavar="NODE[,NODE...]", type=nodes, help="their disks never come back"
    )
    what.add_argument("--lose-rack", metavar="RACK", help="a rack and all below it")
    what.add_argument(
        "--drain", action="extend", metavar="NODE[,NODE...]", type=nodes, help="what emptying them would move"
    )
    what.add_argument("--survey", action="store_true", help="each single node and each pair")
    parser.add_argument("--rate", type=size, metavar="SIZE", help="bytes a second that repair copies, for the time")


def _bench(parser: Parser) -> None:
    parser.add_argument(
        "--size", type=size, default=256 << 20, metavar="SIZE", help="of the large file (default 256MiB)"
    )
    parser.add_argument(
        "--files", type=at_least_one, default=400, metavar="N", help="small files and operations (default 400)"
    )
    parser.add_argument(
        "--seconds", type=positive, default=15.0, help="for each kind of operation at most (default 15)"
    )
    parser.add_argument("--parallel", type=at_least_one, metavar="N", help="chunks in flight (DFS_PARALLEL)")
    parser.add_argument("--replication", type=at_least_one, metavar="N", help="copies of each chunk (DFS_REPLICATION)")


def _metrics(parser: Parser) -> None:
    parser.add_argument(
        "--listen", metavar="ENDPOINT", help="serve them to scrapers, as in tcp:9464:interface=127.0.0.1"
    )
    for option, name, text in (
        ("--dashboard", "dashboard.json", "print a dashboard for Grafana"),
        ("--alerts", "alerts.yml", "print alert rules for Prometheus"),
    ):
        parser.add_argument(option, dest="template", action="store_const", const=name, help=text)


def _console(parser: Parser) -> None:
    parser.add_argument("--url", help="of a gateway, as in https://nas:9443 (default: the cluster is asked)")
    parser.add_argument("--no-browser", action="store_true", help="only print the address")


def _top(parser: Parser) -> None:
    parser.add_argument("--interval", type=positive, default=2.0, metavar="SECONDS", help="between screens (default 2)")
    parser.add_argument("-n", "--count", type=at_least_one, metavar="N", help="end after N screens (in a pipe: 1)")


def _init(parser: Parser) -> None:
    parser.add_argument("--key-file", metavar="PATH", help="where to write the key, readable by its owner only")
    parser.add_argument(
        "--hosts", metavar="HOST,...", help="the machines of the cluster: write systemd units and a script for each"
    )
    parser.add_argument("--out", metavar="FOLDER", help="with --hosts, where to write them; default: dfs-setup")


def _set(parser: Parser) -> None:
    parser.take_names("[flags] NAME [KEY=VALUE...]", "KEY= removes a property.")
    parser.add_argument("--type", help="its content type, as in text/csv")


def _restore(parser: Parser) -> None:
    parser.add_argument("name", help="its name: then the latest one; or a version from `dfs trash list`")
    parser.add_argument("--to", metavar="NAME", help="restore it under another name")


def _folders(parser: Parser) -> None:
    parser.add_argument("folders", nargs="+", metavar="FOLDER", type=prefix)


def _mkdir(parser: Parser) -> None:
    _folders(parser)
    parser.add_argument("-p", "--parents", action="store_true", help="changes nothing: folders above always appear")


def _du(parser: Parser) -> None:
    parser.add_argument("folder", nargs="?", default="", type=prefix, help="default: the top level")
    parser.add_argument("-s", "-sh", "--summarize", action="store_true", help="only the sum")


def _tree(parser: Parser) -> None:
    parser.add_argument("folder", nargs="?", default="", type=prefix, help="default: the top level")
    parser.add_argument("-L", "--depth", type=at_least_one, metavar="N", help="so many levels (at most 100)")


def _top_folder(parser: Parser) -> None:
    parser.add_argument("folder", type=prefix, help="a top folder; / for the names that have no folder")


def _set_quota(parser: Parser) -> None:
    _top_folder(parser)
    parser.add_argument("size", type=size, help="the most that its files may add up to, such as 500GiB")


def _expire(parser: Parser) -> None:
    parser.add_argument("folder", type=prefix, help="without a flag its rules are shown")
    change = parser.add_mutually_exclusive_group()
    change.add_argument("--after", type=age, metavar="AGE", help="counted from when a file was stored, such as 30d")
    change.add_argument("--never", action="store_true", help="remove the folder's rule")
    parser.add_argument("--dry-run", action="store_true", help="say how many files would go now, change nothing")


def _nothing(parser: Parser) -> None:
    """No flags of its own."""


def _node(parser: Parser) -> None:
    parser.add_argument("node", help="its name, as `dfs node list` shows it")


def _dry_node(parser: Parser) -> None:
    _node(parser)
    parser.add_argument("--dry-run", action="store_true", help="say what would follow, change nothing")


def _drain(parser: Parser) -> None:
    _dry_node(parser)
    parser.add_argument("--wait", action="store_true", help="show the progress until it is drained")


def _maintenance(parser: Parser) -> None:
    _node(parser)
    how_long = parser.add_mutually_exclusive_group(required=True)
    how_long.add_argument("--for", dest="seconds", type=duration, metavar="TIME", help="such as 10m, at most 7 days")
    how_long.add_argument("--end", action="store_true", help="it is back")


def _rebalance(parser: Parser) -> None:
    parser.add_argument("--dry-run", action="store_true", help="say what would be moved, change nothing")
    parser.add_argument(
        "--threshold", type=percent, default=10.0, metavar="PERCENT", help="how far from the mean is fine (default 10)"
    )
    what = parser.add_mutually_exclusive_group()
    for name, text in (
        ("pause", "move nothing for now"),
        ("resume", "go on"),
        ("stop", "end it"),
        ("status", "how far it is"),
    ):
        what.add_argument(f"--{name}", dest="what", action="store_const", const=name, help=text)


def _events(parser: Parser) -> None:
    parser.add_argument("--follow", action="store_true", help="go on as they come")
    parser.add_argument("--limit", type=at_least_one, default=50, metavar="N", help="the last so many (default 50)")


def _add_member(parser: Parser) -> None:
    parser.add_argument("--name", required=True, help="its --node-id; a name is used once")
    parser.add_argument("--address", required=True, metavar="HOST:PORT", help="where the others reach it")
    parser.add_argument("--learner", action="store_true", help="stop there: it follows and does not vote")


def _member(parser: Parser) -> None:
    parser.add_argument("--name", required=True)


def _transfer_leader(parser: Parser) -> None:
    parser.add_argument("--to", metavar="NAME", help="to whom (default: who has caught up furthest)")


def _login(parser: Parser) -> None:
    parser.add_argument("--key-file", metavar="PATH", help="log in as admin, by the cluster's key")
    parser.add_argument("--show", action="store_true", help="say who you are and what you may do")
    parser.add_argument("--s3", action="store_true", help="print your access key and its secret for S3 clients")


def _user(parser: Parser) -> None:
    parser.add_argument("user", help="the user's name")


def _lifetime(parser: Parser) -> None:
    parser.add_argument("--for", dest="seconds", type=duration, metavar="TIME", help="the key ends then, as in 30d")


def _rights(parser: Parser) -> None:
    _user(parser)
    parser.add_argument(
        "--allow",
        action="append",
        metavar="PREFIX:RIGHTS",
        help="read, write, list, delete or all, for names that begin so, as in reports/:read,list; can be repeated",
    )
    parser.add_argument("--admin", action=argparse.BooleanOptionalAction, help="may do everything")
    parser.add_argument("--gateway", action=argparse.BooleanOptionalAction, help="may act as any user on files")


def _add_user(parser: Parser) -> None:
    _rights(parser)
    _lifetime(parser)


def _user_key(parser: Parser) -> None:
    _user(parser)
    _lifetime(parser)


def _revoke(parser: Parser) -> None:
    _user(parser)
    parser.add_argument("--key", metavar="ID", help="only this one (see dfs user list)")


def _protect(parser: Parser) -> None:
    parser.add_argument("state", nargs="?", choices=("on", "off"))
    parser.add_argument("--dry-run", action="store_true", help="name who comes without a login, change nothing")


def _up(parser: Parser) -> None:
    parser.add_argument("--open", action="store_true", help="a new cluster needs no login: anybody may do anything")
    parser.add_argument(
        "-m", "--meta-nodes", type=int, choices=(1, 3, 5), default=None, help="metadata servers (default 3)"
    )
    parser.add_argument("-s", "--chunk-servers", type=at_least_one, default=None, help="chunk servers (default 5)")
    parser.add_argument("--racks", type=not_negative, default=0, help="they lie in so many racks (default none)")
    parser.add_argument(
        "--gateway", type=listening, metavar="[IP:]PORT", help="where S3 and the web console listen; it is kept"
    )
    parser.add_argument("--no-gateway", action="store_true", help="do not start S3 and the web console")


def _add_process(parser: Parser) -> None:
    parser.add_argument("kind", choices=("meta", "chunk"))


def _process(parser: Parser) -> None:
    parser.add_argument("node")


def _logs(parser: Parser) -> None:
    parser.add_argument("node", nargs="?", help="one node only")
    parser.add_argument("-n", "--lines", type=not_negative, default=20, help="last lines of each (default 20)")
    parser.add_argument("-f", "--follow", action="store_true", help="go on as they grow")


def _convert(parser: Parser) -> None:
    parser.add_argument("--data", required=True, metavar="DIR", help="the stopped metadata server's folder")
    parser.add_argument("--to", required=True, choices=("berkeleydb", "semidbm"))


def _replicas(parser: Parser) -> None:
    parser.add_argument("--data", required=True, metavar="DIR", help="the chunk server's folder; nothing is changed")
    parser.add_argument("--chunk", default="", metavar="ID", help="only chunks whose id begins so (see dfs stat)")
    parser.add_argument("--verify", action="store_true", help="read every byte, and compare it with the checksums")


def _sim(parser: Parser) -> None:
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--seed", dest="seeds", metavar="N", default="0", help="one run (default 0)")
    which.add_argument("--seeds", dest="seeds", metavar="A..B", help="many, shown in their order")
    parser.add_argument("--scenario", metavar="S24", help="a scripted scenario instead of random faults")
    parser.add_argument(
        "--jobs", type=at_least_one, default=1, metavar="N", help="processes that run seeds (default 1)"
    )
    parser.add_argument("--hours", type=positive, metavar="H", help="seeds from the first on, for so much virtual time")
    parser.add_argument("--calm", action="store_true", help="hours with few faults, not half a minute with many")
    parser.add_argument("--trace", metavar="FILE", help="write every event, so that two runs can be compared")
    parser.add_argument("--shrink", action="store_true", help="make the first run that fails as small as can be")
    cut = parser.add_argument_group("a smaller run, as --shrink prints it")
    cut.add_argument("--keep", metavar="N,N,...", help="only these of the seed's faults, by number, or none")
    cut.add_argument("--clients", type=not_negative, metavar="N", help="so many clients")
    cut.add_argument("--phase", type=positive, metavar="SECONDS", help="how long faults come")


def _completion(parser: Parser) -> None:
    parser.add_argument("shell", choices=("bash", "zsh", "fish"))


GROUPS: dict[str, tuple[Command, ...]] = {
    "store and fetch files": (
        Command("upload", "Store files.", _upload, "put"),
        Command("append", "Add to the end of a stored file; its bytes are not sent again.", _append),
        Command("download", "Fetch files, verified.", _download, "get"),
        Command("list", "List files and folders.", _list, "ls"),
        Command("cat", "Write files to stdout.", _cat),
        Command("head", "The first lines of files.", _head),
        Command("tail", "The last lines of files, and with -f what is appended.", _tail),
        Command("sync", "Make a folder like another; only what changed is sent.", _sync),
        Command("mount", "Show the cluster as a folder of this machine.", _mount),
        Command("rename", "Give files another name.", _rename, "mv"),
        Command("copy", "Give the bytes of files to other names too; none is sent or stored again.", _rename, "cp"),
        Command("compose", "Join files, or copy a range of one; no byte is sent or stored again.", _compose),
        Command("delete", "Remove files.", _delete, "rm"),
        Command("stat", "A file's size, digest, chunks, and where each replica is.", _stat),
        Command("set", "Keep a content type or properties of your own beside a file.", _set),
        Command(
            "trash",
            "Deleted and replaced files: show them, restore one.",
            actions=(
                Command("list", "What can be restored, and for how long.", _nothing),
                Command("restore", "Give a deleted file its name again.", _restore),
            ),
        ),
    ),
    "folders": (
        Command("mkdir", "Make folders that stay while they are empty.", _mkdir),
        Command("rmdir", "Remove empty folders.", _folders),
        Command("tree", "Show a folder with all below it.", _tree),
        Command("du", "How much a folder holds, and each folder in it.", _du),
        Command(
            "quota",
            "Limit how much a top folder may hold.",
            actions=(
                Command("list", "The folders that have a quota, and their usage.", _nothing),
                Command("set", "Refuse files beyond a size.", _set_quota),
                Command("remove", "Lift the limit.", _top_folder),
            ),
        ),
        Command("expire", "Delete the files of a folder when they reach an age.", _expire),
    ),
    "look after a cluster": (
        Command("status", "Leader, servers and their state, space, missing copies.", _nothing),
        Command("console", "Open the web console, signed in.", _console),
        Command("top", "Requests, bytes, errors and latencies of each server, live.", _top),
        Command("fsck", "Which files are affected by what is missing or bad, and what to do next.", _fsck),
        Command("explain", "Why chunks lie where they lie, what is missing, and what happens next.", _explain),
        Command("events", "What happened to the chunk servers, and what was moved.", _events),
        Command("whatif", "What the loss of chunk servers would cost; nothing is touched.", _whatif),
        Command("rebalance", "Move replicas so that the chunk servers are filled alike.", _rebalance),
        Command(
            "node",
            "Drain, remove or announce chunk servers.",
            actions=(
                Command("list", "Every chunk server: state, rack, space, what is left of a drain.", _nothing),
                Command("drain", "Copy all chunks of a server elsewhere; its own stay until it is removed.", _drain),
                Command("undrain", "Let a server stay after all.", _node),
                Command(
                    "maintenance",
                    "Announce that a server will be away: nothing is copied anew until then.",
                    _maintenance,
                ),
                Command(
                    "remove", "Forget a server that is drained or dead, once its chunks are whole elsewhere.", _dry_node
                ),
            ),
        ),
        Command(
            "meta",
            "Add, remove or replace metadata servers.",
            actions=(
                Command("list", "The members, and how far each has come.", _nothing),
                Command(
                    "add", "Add a server that was started with --join: it catches up first, then it votes.", _add_member
                ),
                Command("promote", "Let a learner vote, once it has caught up.", _member),
                Command("remove", "Take a member out for ever; it stops by itself.", _member),
                Command("transfer-leader", "Hand leadership over, without the pause of an election.", _transfer_leader),
            ),
        ),
        Command("metrics", "The figures of all servers as Prometheus reads them.", _metrics),
        Command("rebuild", "With every metadata server lost: a new namespace from the chunk servers.", _rebuild),
    ),
    "users and rights": (
        Command("login", "Save the login that an admin gave you; it is read from the terminal or stdin.", _login),
        Command("logout", "Forget the saved login.", _nothing),
        Command(
            "user",
            "Add users, change their rights, revoke their keys.",
            actions=(
                Command("list", "Every user, with rights and keys.", _nothing),
                Command("add", "Make a user, and print the login.", _add_user),
                Command("change", "Give a user other rights; --allow replaces all rules.", _rights),
                Command("key", "Print a new login for a user; the others go on working.", _user_key),
                Command("revoke", "End a user's keys at once; the user and the rights stay.", _revoke),
                Command("remove", "End a user with all keys.", _user),
            ),
        ),
        Command("protect", "Refuse whoever has no login, or let everybody in again.", _protect),
        Command(
            "key",
            "Change the cluster's key without a pause.",
            actions=(
                Command("rotate", "Give all servers a new key, and write it to the key file.", _key_file),
                Command("retire", "End the older keys, and the logins of admin that follow from them.", _retire),
                Command("update", "Bring a key file up to date, and show which keys are valid.", _key_file),
            ),
        ),
    ),
    "start a cluster": (
        Command(
            "cluster",
            "A local cluster of real processes.",
            actions=(
                Command("up", "Start a local cluster, or what is not running of it.", _up),
                Command("run", "As up, but stay: restart what crashes, stop all on SIGTERM or Ctrl-C.", _up),
                Command("down", "Stop all its servers.", _nothing),
                Command("status", "Its processes, and the cluster's own status.", _nothing),
                Command("add", "Start one server more; a metadata server votes once it has caught up.", _add_process),
                Command(
                    "remove", "Take a server out (a chunk server after `dfs node remove`); its folder stays.", _process
                ),
                Command("logs", "Show the servers' logs.", _logs),
                Command("kill", "SIGKILL one server.", _process),
                Command("restart", "Stop one server if it runs, and start it again.", _process),
            ),
        ),
        Command("init", "Make the key of a new cluster, for machines of your own.", _init),
        Command(
            "store",
            "Tools for a stopped server's data folder.",
            actions=(
                Command("convert", "Change the engine of a metadata server's tables.", _convert),
                Command("replicas", "What lies where in a chunk server's folder.", _replicas),
            ),
        ),
    ),
    "tools": (
        Command("bench", "What this cluster does, beside what this machine can do.", _bench),
        Command("sim", "Run a whole simulated cluster through random faults; a seed repeats a run.", _sim),
        Command("completion", "The words of `dfs` for the Tab key of bash, zsh or fish.", _completion),
    ),
}

COMMANDS = tuple(command for group in GROUPS.values() for command in group)
ALIASES = {command.short: command.name for command in COMMANDS if command.short}

OTHER_FLAGS = {
    "--overwrite": "--force",
    "--replace": "--force",
    "--yes": "--force",
    "--update": "--skip-same",
    "--size-only": "--skip-same",
    "--all": "--recursive",
    "--dest": "--out",
    "--output": "--out",
    "--destination": "--out",
    "--source": "--file",
    "--path": "--file",
    "--host": "--meta",
    "--server": "--meta",
    "--watch": "`watch dfs status`",
    "-v": "--version",
    "--replicas": "--replication",
}
"""What other tools call it."""

OTHER_COMMANDS = {
    "umount": "`fusermount3 -u FOLDER`",
    "unmount": "`fusermount3 -u FOLDER`",
    "rsync": "`dfs sync FOLDER dfs:FOLDER`",
    "whoami": "`dfs login --show`",
    "df": "`dfs status`",
    "find": "`dfs ls --recursive FOLDER/`, or a quoted pattern: `dfs ls 'FOLDER/*.csv'`",
    "less": "`dfs cat NAME | less`",
    "more": "`dfs cat NAME | more`",
    "touch": "`dfs put /dev/null NAME`",
    "remove": "`dfs rm NAME`",
    "del": "`dfs rm NAME`",
    "move": "`dfs mv NAME NEW-NAME`",
    "dir": "`dfs ls`",
    "up": "`dfs cluster up`",
    "start": "`dfs cluster up`",
    "down": "`dfs cluster down`",
    "stop": "`dfs cluster down`",
    "restart": "`dfs cluster restart NODE`",
    "logs": "`dfs cluster logs`",
    "ps": "`dfs cluster status`",
    "nodes": "`dfs node list`",
    "info": "`dfs status`",
    "balancer": "`dfs rebalance`",
}
"""What other tools have, and the line that does it here."""


def overview(commands: Iterable[Command]) -> str:
    """A line for each."""
    shown = [(f"{each.short}, {each.name}" if each.short else each.name, each.text) for each in commands]
    return "\n".join(f"  {names:<17} {text}" for names, text in shown)


def all_commands() -> str:
    """What `dfs` alone prints."""
    return "\n\n".join(f"{title}:\n{overview(group)}" for title, group in GROUPS.items())


def _menu(prog: str, text: str, commands: str, default: object) -> Parser:
    """A parser for the flags before the name of a command, and that name."""
    parser = Parser(
        prog=prog, description=f"{text}\n\n{commands}", parents=[common(default)], usage=f"{prog} [flags] COMMAND ..."
    )
    parser.add_argument("words", nargs=argparse.PARSER, help=argparse.SUPPRESS).required = False
    return parser


def _choose(prog: str, name: str, commands: Iterable[Command]) -> Command:
    """The command of this name.  Raises UsageError with the one that was probably meant."""
    known = {word: command for command in commands for word in (command.name, command.short) if word}
    if name in known:
        return known[name]
    near = difflib.get_close_matches(name, known, 1)
    there = [f"`{prog} {near[0]}`"] if near else []
    if prog == "dfs" and name in OTHER_COMMANDS:
        there = [OTHER_COMMANDS[name]]
    elif prog == "dfs cluster" and name in ("start", "stop"):
        there = [f"`{prog} {'up' if name == 'start' else 'down'}`"]
    elif prog != "dfs" and name in ("ls", "ps"):
        there = [f"`{prog} {'list' if 'list' in known else 'status'}`"]
    hint = f"did you mean {there[0]}? " if there else ""
    raise UsageError(f"there is no command `{prog} {name}`", f"{hint}{prog} --help shows all")


def parser_of(prog: str, command: Command) -> Parser:
    """That of a command without actions."""
    parser = Parser(prog=prog, description=command.text, parents=[common()])
    assert command.flags is not None
    command.flags(parser)
    return parser


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    """Raises UsageError with a sentence; SystemExit(0) after --help and --version."""
    top = _menu("dfs", "A fault-tolerant distributed file system.", all_commands(), None)
    top.epilog = EPILOGUE
    top.add_argument("-V", "--version", action="version", version=f"dfs {__version__}")
    options = top.parse_args(arguments)
    words = options.__dict__.pop("words") or []
    if words[:1] == ["version"]:
        top.parse_args(["--version"])
    if words[:1] == ["help"]:
        words = [*words[1:], "--help"]
        if len(words) == 1:
            top.parse_args(words)
    if not words:
        raise UsageError("name a command", "dfs --help shows all")
    command = _choose("dfs", words[0], COMMANDS)
    options.typed, options.command, prog = words[0], command.name, f"dfs {words[0]}"
    if command.actions:
        _menu(prog, command.text, overview(command.actions), argparse.SUPPRESS).parse_args(words[1:], options)
        words = options.__dict__.pop("words") or []
        if not words:
            raise UsageError(f"`{prog}` needs an action", f"{prog} --help shows all")
        command = _choose(prog, words[0], command.actions)
        options.action, prog = command.name, f"{prog} {command.name}"
    if command.name in ("head", "tail") and words[1:] and words[1][:1] == "-" and words[1][1:].isdigit():
        words[1] = f"-n{words[1][1:]}"  # as in `head -5`
    parser_of(prog, command).parse_args(words[1:], options)
    if options.command == "append":
        _as_upload(options)
    check(prog, options)
    return options


def check(prog: str, options: argparse.Namespace) -> None:
    """Whether anything is named at all.  Raises UsageError."""
    if options.command == "init" and options.key_file is None and options.hosts is None:
        raise UsageError("say where to write the key, or name the machines", f"see {prog} --help")
    named = getattr(options, "names", None)
    if named is None or options.command == "list":
        if named and options.prefix:
            raise UsageError("--prefix and plain names exclude one another", f"see {prog} --help")
        return
    for other in ("id", "chunk"):
        if named and getattr(options, other, None):
            raise UsageError(f"--{other} and plain names exclude one another", f"see {prog} --help")
    flags = ("file",) if options.command == "upload" else ("name", "id", "chunk")
    if not named and not any(getattr(options, flag, None) for flag in flags):
        example = {
            "upload": "`dfs put FILE`, or `... | dfs put - NAME` for a pipe",
            "rename": "`dfs mv NAME NEW-NAME`",
            "compose": "`dfs compose NAME... NEW-NAME`",
            "copy": "`dfs cp NAME NEW-NAME`",
        }.get(options.command, f"`dfs {options.typed} NAME`; `dfs ls` shows all names")
        raise UsageError("name a file", f"as in {example}; see {prog} --help")
    if options.command in ("rename", "copy") and options.to is None and len(named) + len(options.name or ()) == 1:
        raise UsageError("give the new name too", f"as in `{prog} NAME NEW-NAME`; see {prog} --help")


def flag(options: argparse.Namespace, setting: Setting[Any]) -> str | None:
    """The text of a setting's flag, if it was given."""
    value = getattr(options, setting.key, None)
    return None if value is None else str(value)

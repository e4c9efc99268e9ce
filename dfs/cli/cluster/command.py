"""`dfs cluster`: its actions and their flags."""

import argparse
from contextlib import suppress
from ipaddress import IPv4Address

from dfs.cli import flags
from dfs.cli.cluster.change import add_node, remove_node
from dfs.cli.cluster.lifecycle import down, kill_node, logs, restart_node, status, up
from dfs.cli.command import Action, Command, Parser


def _listening(text: str) -> str:
    """Parse ``[IP:]PORT`` for argparse.  The IPv4 address defaults to 127.0.0.1."""
    host, _, port = text.rpartition(":")
    with suppress(ValueError):
        if 0 < int(port) < 65536:
            return f"{IPv4Address(host or '127.0.0.1')}:{int(port)}"
    raise argparse.ArgumentTypeError(f"write {text!r} as in 9000, or 0.0.0.0:9000 to serve other machines")


def _up_flags(parser: Parser) -> None:
    parser.add_argument(
        "--open", action="store_true", help="create the cluster without logins, so that anyone may do anything"
    )
    parser.add_argument(
        "-m", "--meta-nodes", type=int, choices=(1, 3, 5), default=None, help="how many metadata servers (default 3)"
    )
    parser.add_argument(
        "-s", "--chunk-servers", type=flags.at_least_one, metavar="N", help="how many chunk servers (default 5)"
    )
    parser.add_argument(
        "--racks", type=flags.not_negative, default=0, metavar="N", help="spread the chunk servers over N racks"
    )
    parser.add_argument(
        "--gateway", type=_listening, metavar="[IP:]PORT", help="where S3 and the web console listen; it is remembered"
    )
    parser.add_argument("--no-gateway", action="store_true", help="do not start S3 and the web console")


def _add_process_flags(parser: Parser) -> None:
    parser.add_argument("kind", choices=("meta", "chunk"), help="the kind of server")


def _process_flags(parser: Parser) -> None:
    parser.add_argument("node", help="the server's name, as `dfs cluster status` shows it")


def _logs_flags(parser: Parser) -> None:
    parser.add_argument("node", nargs="?", help="show only this server's log")
    parser.add_argument(
        "-n",
        "--lines",
        type=flags.not_negative,
        default=20,
        metavar="N",
        help="print the last N lines of each (default 20)",
    )
    parser.add_argument("-f", "--follow", action="store_true", help="keep printing as the logs grow")


STILL_RUNNING = "servers that were started keep running: `dfs cluster status` shows them, `dfs cluster down` stops them"
CLUSTER = (
    Action(
        "up",
        "Start a local cluster, or those of its servers that are stopped.",
        Command(up, _up_flags, if_interrupted=STILL_RUNNING),
    ),
    Action("down", "Stop all its servers.", Command(down)),
    Action("status", "Show its processes and its status.", Command(status)),
    Action(
        "add",
        "Start one more server. A metadata server votes once it has caught up.",
        Command(add_node, _add_process_flags),
    ),
    Action(
        "remove",
        "Remove a server and keep its folder. For a chunk server, run `dfs node remove` first.",
        Command(remove_node, _process_flags),
    ),
    Action("logs", "Show the servers' logs.", Command(logs, _logs_flags)),
    Action("kill", "Kill one server with SIGKILL.", Command(kill_node, _process_flags)),
    Action("restart", "Stop one server if it runs, and start it again.", Command(restart_node, _process_flags)),
)

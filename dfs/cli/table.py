"""The table of commands.  A command's module is imported only when that command is typed."""

from __future__ import annotations

from pkgutil import resolve_name
from typing import NamedTuple

from dfs.cli.command import Action, Command


class Row(NamedTuple):
    """A command as `dfs --help` lists it.

    :ivar place: ``module:NAME`` below dfs.cli, of a Command or of a tuple of Actions.
    :ivar short: a second name, the one that people type.
    """

    name: str
    place: str
    text: str
    short: str = ""


GROUPS: dict[str, tuple[Row, ...]] = {
    "store and fetch files": (
        Row("upload", "files.upload:PUT", "Store files.", "put"),
        Row("append", "files.upload:APPEND", "Add to the end of a stored file; its bytes are not sent again."),
        Row("download", "files.download:GET", "Fetch files, verified.", "get"),
        Row("list", "files.namespace:LIST", "List files and folders.", "ls"),
        Row("cat", "files.download:CAT", "Write files to stdout."),
        Row("head", "files.ends:HEAD", "The first lines of files."),
        Row("tail", "files.ends:TAIL", "The last lines of files, and with -f what is appended."),
        Row("sync", "sync.command:SYNC", "Make a folder like another; only what changed is sent."),
        Row("mount", "files.mount:MOUNT", "Show the cluster as a folder of this machine."),
        Row("rename", "files.namespace:RENAME", "Give files another name.", "mv"),
        Row(
            "copy",
            "files.namespace:RENAME",
            "Give the bytes of files to other names too; none is sent or stored again.",
            "cp",
        ),
        Row("compose", "files.compose:COMPOSE", "Join files, or copy a range of one; no byte is sent or stored again."),
        Row("delete", "files.namespace:DELETE", "Remove files.", "rm"),
        Row("stat", "files.namespace:STAT", "A file's size, digest, chunks, and where each replica is."),
        Row("set", "files.set:SET", "Keep a content type or properties of your own beside a file."),
        Row("trash", "files.trash:TRASH", "Deleted and replaced files: show them, restore one."),
    ),
    "folders": (
        Row("mkdir", "files.folders:MKDIR", "Make folders that stay while they are empty."),
        Row("rmdir", "files.folders:RMDIR", "Remove empty folders."),
        Row("tree", "files.folders:TREE", "Show a folder with all below it."),
        Row("du", "files.folders:DU", "How much a folder holds, and each folder in it."),
        Row("quota", "files.folders:QUOTA", "Limit how much a top folder may hold."),
        Row("expire", "files.folders:EXPIRE", "Delete the files of a folder when they reach an age."),
    ),
    "look after a cluster": (
        Row("status", "commands.status:STATUS", "Leader, servers and their state, space, missing copies."),
        Row("console", "commands.console:CONSOLE", "Open the web console, signed in."),
        Row("notify", "commands.notify:NOTIFY", "Call a webhook or run a command when a problem begins and ends."),
        Row("top", "commands.top:TOP", "Requests, bytes, errors and latencies of each server, live."),
        Row("fsck", "commands.fsck:FSCK", "Which files are affected by what is missing or bad, and what to do next."),
        Row(
            "explain",
            "commands.explain:EXPLAIN",
            "Why chunks lie where they lie, what is missing, and what happens next.",
        ),
        Row("events", "commands.rebalance:EVENTS", "What happened to the chunk servers, and what was moved."),
        Row("whatif", "commands.whatif:WHATIF", "What the loss of chunk servers would cost; nothing is touched."),
        Row("rebalance", "commands.rebalance:REBALANCE", "Move replicas so that the chunk servers are filled alike."),
        Row("node", "commands.node:NODE", "Drain, remove or announce chunk servers."),
        Row("meta", "commands.meta:META", "Add, remove or replace metadata servers."),
        Row("metrics", "commands.metrics:METRICS", "The figures of all servers as Prometheus reads them."),
        Row(
            "rebuild",
            "commands.rebuild:REBUILD",
            "With every metadata server lost: a new namespace from the chunk servers.",
        ),
    ),
    "users and rights": (
        Row(
            "login",
            "commands.login:LOGIN",
            "Save the login that an admin gave you; it is read from the terminal or stdin.",
        ),
        Row("logout", "commands.login:LOGOUT", "Forget the saved login."),
        Row("user", "commands.user:USER", "Add users, change their rights, revoke their keys."),
        Row("public", "commands.public:PUBLIC", "Show or change what anyone may do through S3 without a key."),
        Row("protect", "commands.user:PROTECT", "Refuse whoever has no login, or let everybody in again."),
        Row("disk-key", "commands.disk_key:DISK_KEY", "Make or change the key that encrypts the disks."),
        Row("key", "cluster.key:KEY", "Change the cluster's key without a pause."),
    ),
    "start a cluster": (
        Row("serve", "serve.command:SERVE", "Serve these disks: S3, the web console, and all that they need."),
        Row("invite", "serve.invite:INVITE", "Print a line with which one more machine joins."),
        Row("retire", "serve.retire:RETIRE", "Move everything off a disk or a machine, and forget it."),
        Row("cluster", "cluster.command:CLUSTER", "A local cluster of real processes."),
        Row("init", "commands.init:INIT", "Make the key of a new cluster, for machines of your own."),
        Row("store", "commands.store:STORE", "Tools for a stopped server's data folder."),
    ),
    "tools": (
        Row("bench", "bench.command:BENCH", "What this cluster does, beside what this machine can do."),
        Row("sim", "commands.sim:SIM", "Run a whole simulated cluster through random faults; a seed repeats a run."),
        Row("completion", "commands.completion:COMPLETION", "The words of `dfs` for the Tab key of bash, zsh or fish."),
    ),
}

ROWS = tuple(row for group in GROUPS.values() for row in group)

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
"""Commands of other tools, and what to type here."""


def load(entry: Row | Action) -> Command | tuple[Action, ...]:
    """The command behind a name, or its actions."""
    found: Command | tuple[Action, ...] = (
        entry.command if isinstance(entry, Action) else resolve_name(f"dfs.cli.{entry.place}")
    )
    return found

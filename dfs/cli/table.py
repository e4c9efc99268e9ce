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
        Row("append", "files.upload:APPEND", "Append to a stored file without sending its old bytes again."),
        Row("download", "files.download:GET", "Fetch files and verify their checksums.", "get"),
        Row("list", "files.namespace:LIST", "List files and folders.", "ls"),
        Row("cat", "files.download:CAT", "Write files to stdout."),
        Row("head", "files.ends:HEAD", "Print the first lines of files."),
        Row("tail", "files.ends:TAIL", "Print the last lines of files, or follow a file as it grows."),
        Row("watch", "files.watch:WATCH", "Print the changes of a folder as they happen, or post them to a webhook."),
        Row("sync", "sync:SYNC", "Give a folder the contents of another, copying only what differs."),
        Row("import", "importing:IMPORT", "Move in from MinIO or S3, with versions, settings and users."),
        Row("mount", "files.mount:MOUNT", "Mount the cluster as a folder of this machine."),
        Row("rename", "files.namespace:RENAME", "Rename or move files.", "mv"),
        Row(
            "copy",
            "files.namespace:RENAME",
            "Copy files within the cluster. Copies share their bytes.",
            "cp",
        ),
        Row(
            "compose",
            "files.compose:COMPOSE",
            "Join files, or ranges of them, into a new file that shares their bytes.",
        ),
        Row("delete", "files.namespace:DELETE", "Delete files.", "rm"),
        Row("stat", "files.namespace:STAT", "Show a file's size, digest, properties, chunks and replicas."),
        Row("set", "files.set:SET", "Set a file's content type or your own properties."),
        Row("trash", "files.trash:TRASH", "List or restore deleted and replaced files, or empty the trash."),
    ),
    "folders": (
        Row("mkdir", "files.folders:MKDIR", "Create folders that exist even while they are empty."),
        Row("rmdir", "files.folders:RMDIR", "Remove empty folders."),
        Row("tree", "files.folders:TREE", "Show a folder and everything below it as a tree."),
        Row("du", "files.folders:DU", "Show the size of a folder and of each folder in it."),
        Row("quota", "files.folders:QUOTA", "Limit how much a top folder may hold."),
        Row("redundancy", "files.redundancy:REDUNDANCY", "Store a top folder as copies or with an erasure code."),
        Row("expire", "files.folders:EXPIRE", "Delete the files of a folder when they reach an age."),
    ),
    "the past": (
        Row("undo", "history.undo:UNDO", "Make a folder or a file as it was at an earlier time."),
        Row("diff", "history.undo:DIFF", "Show what has changed in a folder since an earlier time."),
        Row("versions", "history.versions:VERSIONS", "List the older files of a name, and restore or erase one."),
        Row("history", "history.window:HISTORY", "Show or set how long a top folder keeps its past."),
        Row("snapshot", "history.snapshots:SNAPSHOT", "Create, list, delete or schedule snapshots of a top folder."),
        Row("versioning", "history.versions:VERSIONING", "Show, enable or suspend the S3 versioning of a top folder."),
        Row("lock", "history.locks:LOCK", "Protect versions and snapshots from being removed."),
        Row("mirror", "mirror:MIRROR", "Keep a top folder current on another cluster or in an S3 bucket."),
    ),
    "look after a cluster": (
        Row(
            "status", "commands.status:STATUS", "Show the state of the servers, the free space and any missing copies."
        ),
        Row("console", "commands.console:CONSOLE", "Open the web console and sign in."),
        Row("notify", "commands.notify:NOTIFY", "Call a webhook or run a command when a problem begins and ends."),
        Row("top", "commands.top:TOP", "Watch the requests, bytes, errors and latencies of each server."),
        Row("fsck", "commands.fsck:FSCK", "Find files with missing or damaged replicas."),
        Row(
            "explain",
            "commands.explain:EXPLAIN",
            "Explain the placement and repair of a file's chunks.",
        ),
        Row("events", "commands.rebalance:EVENTS", "Show the history of the chunk servers and of repairs."),
        Row("whatif", "commands.whatif:WHATIF", "Predict what the loss of chunk servers would cost."),
        Row("rebalance", "commands.rebalance:REBALANCE", "Move replicas until the chunk servers are evenly filled."),
        Row("node", "commands.node:NODE", "List, drain or remove chunk servers, or announce maintenance."),
        Row("meta", "commands.meta:META", "Add, remove or replace metadata servers; back them up."),
        Row("metrics", "commands.metrics:METRICS", "Print or serve the metrics of all servers for Prometheus."),
        Row(
            "rebuild",
            "commands.rebuild:REBUILD",
            "Recover the files after all metadata servers were lost.",
        ),
    ),
    "users and rights": (
        Row(
            "login",
            "commands.login:LOGIN",
            "Save a login from the terminal or stdin, or sign in with a provider.",
        ),
        Row("logout", "commands.login:LOGOUT", "Forget the saved login."),
        Row("user", "commands.user:USER", "Add users, change their rights, or revoke their keys."),
        Row("sso", "commands.sso:SSO", "Let people and jobs sign in with an OpenID Connect provider."),
        Row("public", "commands.public:PUBLIC", "Show or change what anyone may do through S3 without a key."),
        Row("cors", "commands.cors:CORS", "Show or change which web pages may use a bucket."),
        Row("protect", "commands.user:PROTECT", "Require a login, or open the cluster to everyone."),
        Row("disk-key", "commands.disk_key:DISK_KEY", "Make or change the key that encrypts the disks."),
        Row("key", "cluster.key:KEY", "Change the cluster key while the cluster runs."),
    ),
    "start a cluster": (
        Row("serve", "serve.command:SERVE", "Serve these disks: S3, the web console, and all that they need."),
        Row("invite", "serve.invite:INVITE", "Print a line with which one more machine joins."),
        Row("retire", "serve.retire:RETIRE", "Move everything off a disk or a machine, and forget it."),
        Row("cluster", "cluster.command:CLUSTER", "Start, stop or change a cluster on this machine."),
        Row("init", "commands.init:INIT", "Create the key and the systemd units of a new cluster."),
        Row("store", "commands.store:STORE", "Inspect or convert the data folder of a stopped server."),
    ),
    "tools": (
        Row("bench", "bench.command:BENCH", "Measure the cluster, and compare it with this machine's disk and CPU."),
        Row("sim", "commands.sim:SIM", "Run a simulated cluster through random faults."),
        Row("completion", "commands.completion:COMPLETION", "Print a script for Tab completion in bash, zsh or fish."),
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

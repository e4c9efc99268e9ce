"""The table of commands.  A command's module is imported only when that command is typed."""

from pkgutil import resolve_name
from typing import NamedTuple

from dfs.cli.command import Action, Command


class Row(NamedTuple):
    """A command as `dfs --help all` lists it.

    :ivar place: ``module:NAME`` below dfs.cli, of a Command or of a tuple of Actions.
    :ivar short: a second name, the one that people type.
    """

    name: str
    place: str
    text: str
    short: str = ""


GROUPS: dict[str, tuple[Row, ...]] = {
    "start and grow": (
        Row("serve", "serve.command:SERVE", "Serve these disks: S3, the web console, and all that they need."),
        Row("login", "admin.login:LOGIN", "Save a login, use single sign-on, or print your S3 keys (--s3)."),
        Row("console", "admin.console:CONSOLE", "Open the web console and sign in."),
        Row("status", "admin.status:STATUS", "Show whether the files are safe, and what to do if not."),
        Row("import", "importing:IMPORT", "Move in from MinIO or S3, with versions, settings and users."),
        Row("disk", "serve.disk:DISK", "Add a disk to the service of this machine."),
        Row("invite", "serve.invite:INVITE", "Print a line with which one more machine joins."),
        Row("notify", "admin.notify:NOTIFY", "Call a webhook for problems, or for the changes of a bucket."),
        Row("retire", "serve.retire:RETIRE", "Move everything off a disk or a machine, and forget it."),
    ),
    "store and fetch files": (
        Row("upload", "files.upload:PUT", "Store files.", "put"),
        Row("download", "files.download:GET", "Fetch files and verify their checksums.", "get"),
        Row("list", "files.namespace:LIST", "List files and folders.", "ls"),
        Row("cat", "files.download:CAT", "Write files to stdout."),
        Row("copy", "files.namespace:RENAME", "Copy files within the cluster. Copies share their bytes.", "cp"),
        Row("rename", "files.namespace:RENAME", "Rename or move files.", "mv"),
        Row("delete", "files.namespace:DELETE", "Delete files.", "rm"),
        Row("sync", "sync:SYNC", "Give a folder the contents of another; copy only what differs."),
        Row("mount", "files.mount:MOUNT", "Mount the cluster as a folder of this machine."),
        Row("append", "files.upload:APPEND", "Append to a stored file. Readers see all of the new bytes or none."),
        Row("head", "files.ends:HEAD", "Print the first lines of files."),
        Row("tail", "files.ends:TAIL", "Print the last lines of files, or follow a file as it grows."),
        Row("stat", "files.namespace:STAT", "Show a file's size, digest, properties, chunks and copies."),
        Row("set", "files.set:SET", "Set a file's content type or your own properties."),
        Row("compose", "files.compose:COMPOSE", "Join files or ranges into a new file that shares their bytes."),
        Row("watch", "files.watch:WATCH", "Print the changes of a folder as they happen, or post them to a webhook."),
    ),
    "undo and back up": (
        Row("undo", "history.undo:UNDO", "Make a folder or a file as it was at an earlier time."),
        Row("trash", "files.trash:TRASH", "List or restore deleted and replaced files, or empty the trash."),
        Row("diff", "history.undo:DIFF", "Show what has changed in a folder since an earlier time."),
        Row("versions", "history.versions:VERSIONS", "List the older files of a name, and restore or erase one."),
        Row("history", "history.window:HISTORY", "Show or set how far back a bucket can be restored."),
        Row("snapshot", "history.snapshots:SNAPSHOT", "Create, list, delete or schedule snapshots of a bucket."),
        Row("versioning", "history.versions:VERSIONING", "Show, enable or suspend the S3 versioning of a bucket."),
        Row("lock", "history.locks:LOCK", "Protect versions and snapshots from being removed."),
        Row("mirror", "mirror.actions:MIRROR", "Back up buckets and users to a USB disk, S3 or another cluster."),
    ),
    "folders": (
        Row("mkdir", "files.folders:MKDIR", "Create folders that exist even while they are empty."),
        Row("rmdir", "files.folders:RMDIR", "Remove empty folders."),
        Row("tree", "files.folders:TREE", "Show a folder and everything below it as a tree."),
        Row("du", "files.folders:DU", "Show the size of a folder and of each folder in it."),
        Row("quota", "files.folders:QUOTA", "Limit how much a bucket may hold."),
        Row("redundancy", "files.redundancy:REDUNDANCY", "Store a bucket as copies or with an erasure code."),
        Row("expire", "files.folders:EXPIRE", "Delete the files of a folder when they reach an age."),
    ),
    "users and rights": (
        Row("user", "admin.user:USER", "Add users, change their rights, or revoke their keys."),
        Row("audit", "admin.audit:AUDIT", "Show who did what, and who was refused."),
        Row("sso", "admin.sso:SSO", "Let people and jobs sign in with an OpenID Connect provider."),
        Row("public", "admin.public:PUBLIC", "Show or change what anyone may do through S3 without a key."),
        Row("cors", "admin.cors:CORS", "Show or change which web pages may use a bucket."),
        Row("protect", "admin.user:PROTECT", "Require a login, or open the cluster to everyone."),
        Row("disk-key", "admin.disk_key:DISK_KEY", "Make or change the key that encrypts the disks."),
        Row("logout", "admin.login:LOGOUT", "Forget the saved login."),
    ),
    "look after a cluster": (
        Row("top", "admin.top:TOP", "Watch the requests, bytes, errors and latencies of each server."),
        Row("fsck", "admin.fsck:FSCK", "Find files with missing or damaged copies."),
        Row("explain", "admin.explain:EXPLAIN", "Explain the placement and repair of a file's chunks."),
        Row("events", "admin.rebalance:EVENTS", "Show what has happened to the disks, and the repairs."),
        Row("whatif", "admin.whatif:WHATIF", "Predict what the loss of disks would cost."),
        Row("rebalance", "admin.rebalance:REBALANCE", "Move data until the disks are evenly filled."),
        Row("metrics", "admin.metrics:METRICS", "Print or serve the metrics of all servers for Prometheus."),
    ),
    "tools": (
        Row("manual", "admin.manual:MANUAL", "Read the manual. This needs no cluster and no network."),
        Row("bench", "bench.command:BENCH", "Measure the cluster, and compare it with this machine's disk and CPU."),
        Row("completion", "admin.completion:COMPLETION", "Print a script for Tab completion in bash, zsh or fish."),
    ),
    "servers by hand": (
        Row(
            "cluster", "cluster.command:CLUSTER", "Run a playground on this machine, with one process for each server."
        ),
        Row("init", "admin.init:INIT", "Create the key and the systemd units of a new cluster."),
        Row("node", "admin.node:NODE", "List, drain or remove chunk servers, or announce maintenance."),
        Row("meta", "admin.meta:META", "Add, remove or replace metadata servers; back them up."),
        Row("key", "cluster.key:KEY", "Change the cluster key while the cluster runs."),
        Row("store", "admin.store:STORE", "Inspect or convert the data folder of a stopped server."),
        Row("rebuild", "admin.rebuild:REBUILD", "Find the files in their chunks again. `dfs serve` has --recover."),
        Row("sim", "admin.sim:SIM", "Run a simulated cluster through random faults."),
    ),
}

ROWS = tuple(row for group in GROUPS.values() for row in group)

EVERYDAY = {
    "start and grow": "serve status console login import invite disk retire notify",
    "store and fetch files": "put get ls cp mv rm sync mount",
    "undo and back up": "undo trash history snapshot mirror",
    "manage": "user du redundancy",
}
"""The commands of `dfs --help`, which fits one screen."""

OTHER_COMMANDS = {
    "umount": "`fusermount3 -u FOLDER`",
    "unmount": "`fusermount3 -u FOLDER`",
    "rsync": "`dfs sync FOLDER dfs:FOLDER`",
    "man": "`dfs manual`",
    "docs": "`dfs manual`",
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
    "up": "`dfs serve ./data`",
    "start": "`dfs serve ./data`",
    "run": "`dfs serve ./data`",
    "join": "`dfs serve --join INVITATION DISK`",
    "install": "`dfs serve --install DISK`",
    "recover": "`dfs trash restore NAME`, or for lost metadata `dfs serve --recover`",
    "down": "Ctrl-C in `dfs serve`, or `sudo systemctl stop dfs`",
    "stop": "Ctrl-C in `dfs serve`, or `sudo systemctl stop dfs`",
    "restart": "Ctrl-C and `dfs serve` again, or `sudo systemctl restart dfs`",
    "logs": "the output of `dfs serve`, or `sudo journalctl -u dfs`",
    "restore": "`dfs trash restore NAME`, `dfs undo FOLDER/` or `dfs mirror restore`",
    "undelete": "`dfs trash restore NAME`",
    "backup": "`dfs mirror` or `dfs snapshot`",
    "ps": "`dfs status`",
    "nodes": "`dfs status`",
    "disks": "`dfs status`",
    "health": "`dfs status`",
    "info": "`dfs status`",
    "mb": "`dfs mkdir BUCKET`",
    "rb": "`dfs rmdir BUCKET`",
    "anonymous": "`dfs public`",
    "ilm": "`dfs expire`",
    "heal": "`dfs status`, which shows the healing, or `dfs fsck`",
    "upgrade": "`dfs manual upgrades`",
    "balancer": "`dfs rebalance`",
}
"""Commands of other tools, and what to type here."""

ENDINGS = {
    "quota": "`dfs quota set FOLDER --off`",
    "history": "`dfs history set FOLDER --off`",
    "snapshot": "`dfs snapshot schedule FOLDER --off`",
    "lock": "`dfs lock set NAME --off` or `dfs lock enable FOLDER --off`",
    "node": "`dfs node drain NAME --off` or `dfs node maintenance NAME --off`",
    "disk": "`dfs retire DISK`",
    "notify": "`dfs notify remove TARGET`",
    "mirror": "`dfs mirror remove NAME`",
    "sso": "`dfs sso remove NAME`",
    "user": "`dfs user disable NAME` or `dfs user policy NAME --off`",
    "login": "`dfs logout`",
    "trash": "`dfs trash empty`, or DFS_TRASH=0 in the settings of the servers",
}
"""What to type for an --off that this command, or this action of it, does not take."""


def load(entry: Row | Action) -> Command | tuple[Action, ...]:
    """Return the Command of an entry, or its Actions.  A row's module is imported now."""
    found: Command | tuple[Action, ...] = (
        entry.command if isinstance(entry, Action) else resolve_name(f"dfs.cli.{entry.place}")
    )
    return found

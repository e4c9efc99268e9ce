"""The advice for each health problem: what the owner should do, and with which commands.  Pure.

The advice is for owners of `dfs serve`.  Where it does not fit servers that were started otherwise, they get one
general sentence.  An alarm states only a fact, because its server does not know what started it; `for_alarm` adds the
cure.

No command here makes a second cluster, erases a present file or makes one less safe.  One that erases the past says so,
and never comes first.  A command is offered only where it would be accepted.
"""

import shlex
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from posixpath import dirname

from attrs import evolve

from dfs.disk.probe import DiskState
from dfs.health import commands
from dfs.health.answer import Advice, Capacity, Problem
from dfs.health.capacity import fitting, machine_sizes, small_machines, tables_length
from dfs.health.facts import Facts
from dfs.health.layout import MAX_NAMED, Disk, Layout, Member, Starter, host_of
from dfs.health.mirror_status import MirrorStatus
from dfs.health.words import count, joined, listed, scheme_name, sentence_of
from dfs.protocol.messages.mirrors import ALL_BUCKETS
from dfs.protocol.messages.nodes import RepairObstacle
from dfs.protocol.messages.safety import ProblemKind, nothing_mounted
from dfs.protocol.messages.space import Remedy, TrashCause
from dfs.protocol.redundancy import DEFAULT_COPIES, Scheme, is_weaker, machines_survived, safe_scheme
from dfs.protocol.values import NodeState
from dfs.runtime.container import CONTAINER, POD
from dfs.runtime.disk_names import BESIDE_MINIO, METADATA, is_metadata_disk
from dfs.runtime.units import format_size

MAX_COMMANDS = 5
MAX_DISKS = 8  # that one piece of advice names
LARGE_TABLES = 1 << 30  # bytes; about a million small files.  Smaller ones are likely to stay in memory.
SECOND_LOGIN = "second.login"  # as doc/internals/plain-copies.md calls it
GROWTH_PAGE = "#/growth"
COUNTS_AGAIN = "dfs uses the data there again as soon as it is back."
KEEP_OLD_DISK = "Do not erase the old disk: some files may need it."
WITHOUT_RECORD = (
    "if `dfs status` says that no file is lost without this disk, erase the disk, and dfs fills it again. "
    "Otherwise keep the disk as it is, and see `dfs manual something-is-wrong`"
)
"""What to do with a disk that has files and no usable record.  It may hold their only copies."""
FIND_UNREADABLE = Advice(
    "See which files are affected.",
    "Keep every missing or failed disk. If you can, mount it again: that may make the files readable.",
    (("dfs", "fsck"),),
)
DROP_UNREADABLE = Advice(
    "Deleting or replacing a damaged file does not end this problem, because the trash or the history keeps the file.",
    "If you can do without the file, `dfs fsck` says how to erase it for good. The problem ends about a minute later.",
)
WAIT_FOR_HEALING = Advice("Wait: dfs repairs this by itself.", is_wait=True)
WAIT_FOR_CONVERSION = Advice("Wait: files are being converted to the redundancy of their buckets.", is_wait=True)
FIND_SINGLE_COPIES = Advice(
    "See which buckets have one copy.",
    "A file that was stored by `dfs put --replication 1`, or that a recovery has added with one copy, keeps its one "
    "copy until it is stored again.",
    (("dfs", "redundancy"),),
)
SEE_CONVERSION = Advice(
    "See which buckets wait for their redundancy, and why.",
    "If they lack a disk or free space, add that. dfs then goes on by itself.",
    (("dfs", "redundancy"),),
)
BACK_UP = Advice("Make a backup now, to see why it fails.", commands=(("dfs", "meta", "backup"),))
BACK_UP_EARLY = Advice(
    "The next backup waits, because the last one took long. Start it now.", commands=(("dfs", "meta", "backup"),)
)
END_READ_ONLY = Advice(
    "To change files, use the cluster itself.",
    "If it does not run, stop this `dfs serve --read-only`, and start `dfs serve` with your usual command.",
)
NAME_MORE_DISKS = Advice(
    "See which files are affected, and start `dfs serve --read-only` with more disks.", commands=(("dfs", "fsck"),)
)
NAME_FOLDER = "Type `sudo dfs disk add FOLDER`. If dfs is not a service, restart `dfs serve` with that folder as well."
ADD_DISK = {
    "": f"Mount the new disk. {NAME_FOLDER}",
    CONTAINER: "Add it to `volumes` and to `command` of the container, and type `docker compose up -d`.",
    POD: "Raise `replicas` with `helm upgrade --reuse-values`.",
}
CHECK_DISK = Advice("Check the disk and its cable (see `dmesg`), or replace the disk.")
RESTORED_THERE = (
    "A file that was restored only there is not added. "
    "It stays in the trash until `dfs trash empty`, and is lost if it has left the trash already."
)
HANDS_OFF = "Never remove the files of dfs itself, such as the folders `chunks` and `metadata`."
TRIES_AGAIN = "dfs tries again by itself, at least twice a minute."
MOUNT_WRITABLE = Advice(
    "Look at `dmesg`: Linux mounts a file system read-only when it finds errors in it.",
    "If so, stop dfs, unmount the disk, repair it with `fsck`, mount it, and start dfs. "
    "Otherwise mount it writable with `mount -o remount,rw`, and take `ro` out of /etc/fstab or the container's "
    "volume. dfs then goes on by itself.",
)
MEND_TARGET = Advice(
    "Send a test, to see why it fails. Then correct that, or remove the target with `dfs notify remove`.",
    "dfs keeps trying, and this problem ends when the target answers.",
    (("dfs", "notify", "test"),),
    link="#/notifications",
)
CURES = {
    ProblemKind.NOTIFY_FAILS: MEND_TARGET,
    ProblemKind.HEARTBEAT_FAILS: MEND_TARGET,
    ProblemKind.FAILED_START: Advice("Remove that cause.", TRIES_AGAIN),
    ProblemKind.READ_ONLY_MOUNT: MOUNT_WRITABLE,
    ProblemKind.MIRROR: Advice(
        "See the progress and the error of each mirror.", commands=(("dfs", "mirror", "list"),), link="#/backup"
    ),
    ProblemKind.EVENTS_LATE: Advice(
        "See why the receiver does not take the events.",
        "Events wait for up to seven days, or 200,000 changes of a bucket.",
        (("dfs", "notify", "list"),),
    ),
    ProblemKind.EVENTS_LOST: Advice(
        "Have the receiving program list the whole bucket once, to catch up.", "This problem is shown for a day."
    ),
    ProblemKind.PROVIDER: Advice(
        "Check the sign-in provider. If its addresses have changed, run `dfs sso add` again.",
        "Access keys still work, and so do the sessions of people who are signed in.",
    ),
    ProblemKind.UNKNOWN_PROXY: Advice(
        "Add that flag only if the proxy is yours: dfs then believes the client addresses that it reports.",
        "Until then, the audit log has no address for its clients, and a policy by address or by HTTPS refuses them.",
    ),
    ProblemKind.UPLOADS_WAIT: Advice(
        "If the gateway's disks are full or missing, free space there or mount them.",
        "Otherwise raise DFS_GATEWAY_MEMORY in its environment, and restart it. "
        "This problem is shown for a minute after the last long wait.",
    ),
    ProblemKind.CERTIFICATE: Advice(
        "Correct or renew that file on the gateway's machine, and let the user who runs dfs read it. "
        "The gateway then uses it within seconds.",
        "Until then it shows its former certificate, which clients refuse once it has expired. "
        "Do not restart dfs before that: the gateway may not start.",
    ),
    ProblemKind.NOT_STORED: Advice(
        "On that machine, compare each file in that folder with the one in the cluster. "
        "Copy what you need to the mount, then remove the file from that folder.",
        "The file mount.log beside the folder says why each was not stored, and whether it has only the changed bytes.",
    ),
    ProblemKind.CLOCK: Advice(
        "Set the clock of that machine.", "If the clock is already right, this problem ends within a day."
    ),
    ProblemKind.EXPOSED_FOLDER: Advice(
        "Until you have moved the folder, remove no bucket in MinIO.", "That could erase the files of dfs on this disk."
    ),
    ProblemKind.METADATA_BEHIND: Advice(
        "Check that its disk has free space, and that the other metadata servers run and can reach it.",
        "dfs keeps trying by itself.",
    ),
    ProblemKind.METADATA_DAMAGED: Advice("Check that disk and its cable (see `dmesg`), and the memory of its machine."),
    ProblemKind.METADATA_READ_ONLY: Advice(
        "Move or remove what other programs have stored on those disks.", f"dfs then goes on by itself. {HANDS_OFF}"
    ),
    ProblemKind.METADATA_STORE: Advice(
        "If that disk is full, free space there for a second copy of the metadata.",
        f"dfs tries again by itself. {HANDS_OFF}",
    ),
    ProblemKind.MEMORY: Advice(
        "Give dfs more memory, or lower DFS_GATEWAY_MEMORY in its environment (48MiB at least). Then restart it.",
        "Each million copies and shards takes about 20 MiB. If a server was killed, this is shown for a day.",
    ),
    ProblemKind.WIDE_RULE: Advice(
        "Give the rules again, with a / or a * at the end of each prefix.",
        "`photos/` is that folder alone. `photos*` also opens `photos-private`, as the stored rule does.",
    ),
    ProblemKind.LOOSE_PUBLIC: Advice(
        "Turn the rule off with `dfs public`, or give it again. It then ends when its folder is deleted or renamed.",
        "To keep it for every folder of that name, as S3 does, store the policy again with `mc anonymous set-json`.",
    ),
    ProblemKind.OPEN_HISTORY: Advice(
        "Give those rights again, as the message says. They then open only the present files.",
        "Whoever needs the trash, the history or `.snapshot` gets a policy first: see `dfs manual security history`."
        " So does a login that restores a backup from this cluster, or it cannot go back in time.",
    ),
    ProblemKind.HALF_MOVED: Advice(
        "Keep the bucket's applications stopped. If `dfs import --move` is not running, type it again.",
        "Each object is in dfs or in MinIO, but neither has all.",
    ),
}
START_SERVE = "start `dfs serve` if it is stopped, or read its log (for a service, see `systemctl status dfs`)"
ERASED = {
    Remedy.EMPTY_TRASH: "the files in the trash",
    Remedy.END_UPLOADS: "all files in the trash and the unfinished uploads",
    Remedy.DROP_HISTORY: "the past of {folder} (its deleted files, snapshots and history)",
    Remedy.DROP_VERSIONS: "the past of {folder} (its deleted files, older versions, snapshots and history)",
}
RESTORE_NOW = "Restore what you need now: `dfs trash list` shows the files, and `dfs trash restore` brings one back."


def _commands(lines: Iterable[tuple[str, ...]]) -> tuple[tuple[str, ...], ...]:
    return tuple(dict.fromkeys(lines))[:MAX_COMMANDS]


def wait(why: str, reason: str = "") -> Advice:
    return Advice(f"Wait: {why}.", reason, is_wait=True)


def needs_owner(problem: Problem) -> bool:
    """Whether a problem needs a person to act, that is, its advice is not just to wait."""
    return [each.is_wait for each in problem.advice] != [True]


def is_mended_with(problem: Problem, others: Iterable[Problem]) -> bool:
    """Whether this is a problem of the trash that results from full disks, and one of ``others`` has the same
    advice."""
    is_same = (each.kind is ProblemKind.FULL and each.advice == problem.advice for each in others)
    return problem.kind is ProblemKind.TRASH and any(is_same)


def add_disk(layout: Layout, text: str = "Add a disk.", reason: str = "") -> Advice:
    how = ADD_DISK.get(layout.platform(), ADD_DISK[""])
    return Advice(text, joined(reason, how if layout.starter is Starter.SERVE else ""), link=GROWTH_PAGE)


def get_second_copies(facts: Facts) -> Advice:
    """Advise what to do about files that have one copy by their scheme, although there are several drives."""
    policies = facts.coding.policies if facts.coding else ()
    is_automatic = any(each.policy and each.policy.automatic for each in policies)
    if is_automatic and not facts.scheme.parity:
        reason = "dfs gives the files a second copy as soon as they fit twice, with some space to spare."
        return add_disk(facts.layout, reason=reason)
    return FIND_SINGLE_COPIES


ACCEPT_ONE_COPY = Advice(
    "Or accept one copy of new files: set DFS_WRITE_QUORUM=1 on all machines, and restart.",
    "Those files are lost if their disk fails. For a service, type `sudo env DFS_WRITE_QUORUM=1 dfs serve --install`.",
)


def make_free_space(facts: Facts) -> tuple[Advice, ...]:
    """Advise how to free space on full disks.  The first step erases nothing of dfs, because a notice shows only that
    one.
    """
    space = facts.space
    layout = facts.layout
    holders = f"What holds the space: {space.holders}." if space else ""
    add = add_disk(layout)
    add = evolve(add, reason=joined(add.reason, holders))

    if space is not None and space.remedy in ERASED:
        folder = "the files outside buckets" if space.place == "/" else space.place
        text = f"Or erase {ERASED[space.remedy].format(folder=folder)} for good."
        is_of_trash = space.remedy in (Remedy.EMPTY_TRASH, Remedy.END_UPLOADS)
        preview = "dfs trash list" if is_of_trash else f"dfs history show {shlex.quote(space.place)}"
        reason = f"That frees {space.gain}. Your current files stay. Look at `{preview}` first. "
        reason += "The command asks before it erases anything."
        return add, Advice(text, reason, (tuple(shlex.split(space.command)),))

    if space is not None and space.remedy is Remedy.REMOVE_MIRROR:
        text = f"Let the mirror {space.place} catch up. This command shows what delays it, such as an unplugged disk."
        why = f"Deleted and replaced files keep their space until the mirror has caught up. That frees {space.gain}."
        catch_up = Advice(text, joined(why, holders), (("dfs", "mirror", "list"),))
        cost = "The backup stops until you add it again. The target keeps its files, and they are not copied again."
        remove = Advice("Or remove the mirror, which frees the same.", cost, (tuple(shlex.split(space.command)),))
        return catch_up, remove, add_disk(layout, "Or add a disk.")

    if space is not None and space.remedy is Remedy.REMOVE_OTHER_FILES:
        servers = {each.server for each in space.filled}
        filled = [disk for disk in layout.disks if disk.name in servers]
        if any(disk.path.endswith(f"/{BESIDE_MINIO}") for disk in filled):
            text = "If MinIO's objects take the space, `dfs import --move` frees it."
            return Advice(text, "Do not delete them in MinIO: an import may then delete them in dfs too."), add
        what = f"what other programs have stored on {_disks_named(filled, layout)}."
        if space.other > sum(disk.used for disk in filled):
            return Advice(f"Move or remove {what}", joined(HANDS_OFF, holders)), add_disk(layout, "Or add a disk.")
        return add, Advice(f"Or move or remove {what}", HANDS_OFF)

    return add, Advice("Or delete files. This shows the largest folders.", HANDS_OFF, (("dfs", "du"),))


def use_small_machine(host: str, layout: Layout, capacity: Capacity) -> Advice:
    """Say what a machine with far less space gives, and what would be a better use of it."""
    sizes = machine_sizes(layout)
    largest = max(sizes, key=sizes.__getitem__)
    name = layout.machine_name(host)
    text = f"{name} has only {format_size(sizes[host])} for files, and {layout.machine_name(largest)} has "
    text += f"{format_size(sizes[largest])}."
    figures = ""
    if safe := capacity.machine_safe:
        figures = f"About {format_size(capacity.fits_in_all)} more fit in all, and {format_size(safe)} of that can "
        figures += "survive the loss of a machine."

    use = f"{name} is too small to hold a copy of everything. Consider using it for a backup."
    if len(sizes) - len(small_machines(layout)) == 2:
        use += " Or make it a witness with `dfs serve --witness`, so that dfs keeps running while one machine is off."
    steps = "`dfs manual grow a-smaller-machine` has the steps."
    return Advice(text, joined(figures, use, steps), link=GROWTH_PAGE)


def use_small_machines(layout: Layout, capacity: Capacity) -> list[Advice]:
    """The advice about the machines with far less space, if they limit how much of the free space is safe."""
    is_limited = 2 * min(capacity.fits, capacity.machine_safe or 0) < capacity.fits_in_all
    hosts = small_machines(layout) if is_limited and layout.starter is Starter.SERVE else []
    return [use_small_machine(host, layout, capacity) for host in hosts[:MAX_NAMED]]


def scheme_without(full: Sequence[Disk], layout: Layout) -> list[Advice]:
    """Advise a scheme that survives the loss of a machine without the ``full`` disks, if there is one."""
    machines = [*Counter(disk.host for disk in layout.disks if disk.is_working and disk not in full).values()]
    scheme = safe_scheme(machines)
    if not machines_survived(scheme, machines):
        return []
    text = f"Or change to {scheme}, which survives the loss of a machine without the full disks."
    reason = f"Files then take {scheme.overhead:.2f} times their size. Stored files would be converted too. "
    reason += "This command shows whether they fit."
    return [Advice(text, reason, (("dfs", "redundancy", "/", scheme.word, "--dry-run"),))]


def keep_trash(facts: Facts, cause: TrashCause) -> tuple[Advice, ...]:
    """Advise how to stop the trash from erasing files before their time."""
    if cause is TrashCause.SETTING:
        text = f"{RESTORE_NOW} To keep more, raise or unset DFS_TRASH_FILES on all machines, and restart."
        return (Advice(text),)
    if cause is TrashCause.TABLES:
        text = f"{RESTORE_NOW} To keep more, free space on the disks that hold the metadata."
        return (Advice(text, "With DFS_STORE=semidbm the limit is memory, so choose another store instead."),)
    if any(disk.is_nearly_full and disk.is_working for disk in facts.layout.disks):
        return make_free_space(facts)
    reason = "Only files that had been deleted or replaced were erased. This problem ends within a day."
    return (Advice("Nothing is left to do: the disks have free space again.", reason),)


def _disks_named(disks: Sequence[Disk], layout: Layout) -> str:
    names = layout.names(disks)
    if not 0 < len(names) <= MAX_DISKS:
        return "the disks that are short of space"
    return listed(names) if layout.starter is Starter.SERVE else f"the disk{'s' * (len(disks) > 1)} of {listed(names)}"


# ---- disks and machines that are missing


def mend_disk(disk: Disk, layout: Layout, is_needed: bool, why_unused: str = "") -> Advice:
    """Advise how to bring back or replace a disk that is missing, failed or read-only.

    :param is_needed: some files may not be readable without this disk.
    :param why_unused: why `dfs serve` does not use what is at its mount point now.  It may name the cure.
    """
    which = disk.hardware and f"The disk is: {disk.hardware}."
    keep = KEEP_OLD_DISK if is_needed else ""
    cause = disk.reason and f"The system says: {disk.reason}."

    if disk.condition is DiskState.READ_ONLY and not disk.is_lost:
        text = "Look at `dmesg`. Before you replace the disk, check that no file would be lost with it."
        reason = "The disk can still be read, and its data is being copied to other disks that have free space."
        preview = "This command does the check, and changes nothing."
        return Advice(text, joined(which, cause, why_unused, reason, preview), (_what_if_lost([disk], layout),))
    if layout.platform(disk.host) == POD:
        text = f"If the volume is lost, delete its claim and the pod {layout.machine_name(disk.host)}."
        return Advice(text, joined("The pod returns with an empty volume, which heals.", keep, why_unused, cause))
    if layout.starter is Starter.SERVE:
        there, how = _mount_again(disk, layout)
        mount = f"cable, and mount the disk again. If it is broken, mount an empty disk {there}."
        if why_unused and why_unused != sentence_of(nothing_mounted(disk.path)):
            return Advice(why_unused, joined(f"If the disk is missing, check its {mount}", how, keep, which, cause))
        add = shlex.join(["sudo", "dfs", "disk", "add", disk.path or "FOLDER"])
        owner = f"After you mount a new disk, type `{add}`. "
        owner += "If dfs is not a service, type the `chown` command that `dfs status` then prints instead."
        owner = "" if layout.platform(disk.host) else owner  # the image gives an empty volume to its user
        return Advice(f"Check the {mount}", joined(how, owner, keep, which, why_unused, cause))

    if disk.condition is DiskState.SOUND:
        return _start_again([disk], COUNTS_AGAIN)
    reason = joined("Stop its chunk server, mount an empty disk in its place, and start the server again.", keep, cause)
    return Advice(f"Check or replace the disk of {disk.name}{disk.path and f', {disk.path}'}.", reason)


def mend_start(kind: ProblemKind, reason: str) -> Advice:
    """Advise what to do about servers that cannot start.  The first sentence is theirs, and most name the cure.

    :param kind: FAILED_START or READ_ONLY_MOUNT.
    """
    cure = CURES[kind]
    return Advice(joined(reason, cure.text), cure.reason)


def _what_if_lost(disks: Sequence[Disk], layout: Layout) -> tuple[str, ...]:
    """The command that counts the files which only these disks hold."""

    def word(disk: Disk) -> str:
        if layout.starter is not Starter.SERVE or not disk.path or "," in disk.path:
            return disk.name
        return f"{layout.machine_name(disk.host)}:{disk.path}" if len(layout.machines) > 1 else disk.path

    return "dfs", "whatif", "--lose", ",".join(map(word, disks))


def _mount_again(disk: Disk, layout: Layout) -> tuple[str, str]:
    """The phrase for where to mount a disk, and the sentence on what to do then.  A container never sees a later
    mount."""
    if layout.platform(disk.host):
        return f"at the host's folder for {disk.path or 'it'}", "Then type `docker compose restart`."
    return f"at {disk.path}" if disk.path else "in its place", "You need not restart dfs."


def take_out(disk: Disk, layout: Layout) -> list[Advice]:
    """Advise how to take out a read-only disk, as the step after :func:`mend_disk`.  Empty for other disks."""
    if disk.condition is not DiskState.READ_ONLY or disk.is_lost:
        return []
    otherwise = "If files would be lost, wait until they are copied. If the other disks cannot take them, add a disk."
    if layout.starter is not Starter.SERVE:
        text = f"If no file would be lost, stop {disk.name}, repair or replace its disk, and start it."
        return [Advice(text, otherwise)]
    if layout.platform(disk.host) == POD:
        text = f"If no file would be lost, delete its claim and the pod {layout.machine_name(disk.host)}."
        return [Advice(text, otherwise)]
    how = f" with `{shlex.join(['sudo', 'umount', '-l', disk.path])}`" if disk.path else ""
    then = "Then repair its file system and mount it again, or mount an empty disk there. You need not restart dfs."
    if layout.platform(disk.host):
        how = " on the host"
        then = "Stop the container first. Repair or replace the disk, and start the container."
    return [Advice(f"If no file would be lost, unmount the disk{how}.", joined(then, otherwise))]


def place_pieces(layout: Layout, obstacle: RepairObstacle) -> Advice:
    """Advise to add a disk or free space, for copies and shards that no disk can take."""
    text = f"Add a {layout.noun}."
    reason = f"Each copy or shard of a file must be on a different {layout.noun}."
    if obstacle is RepairObstacle.NO_FREE_SPACE:
        text = f"Add a {layout.noun}, or free space on those that are full."
    return add_disk(layout, text, reason)


def after_replacement(layout: Layout, can_read: bool | None, obstacle: RepairObstacle | None) -> Advice:
    """Advise what to do after a disk was replaced.  The new one is filled from the others, so what only the old one
    held stays lost.

    :param obstacle: why no disk can take some of the missing pieces; None if all have a place.
    """
    if can_read is False:
        how = f"Mount it at another folder. {NAME_FOLDER}"
        how = ADD_DISK[CONTAINER] if layout.platform() == CONTAINER else how
        return Advice("Keep the old disk, and bring it back.", joined("Some files cannot be repaired without it.", how))
    todo = WAIT_FOR_HEALING if obstacle is None else place_pieces(layout, obstacle)
    return todo if can_read else evolve(todo, reason=joined(todo.reason, KEEP_OLD_DISK))


def start_machine(host: str, layout: Layout) -> Advice:
    if layout.platform(host) == POD:
        lost = "If its volume or its node is lost, delete its claims and the pod."
        see = ("kubectl", "describe", "pod", layout.machine_name(host))
        return Advice(f"See why the pod {layout.machine_name(host)} does not run.", joined(COUNTS_AGAIN, lost), (see,))
    runs = "`dfs serve` runs" if layout.starter is Starter.SERVE else "its servers run"
    return Advice(f"Check that {layout.machine_name(host)} can be reached, and that {runs} there.", COUNTS_AGAIN)


def regain_witness(member: Member, layout: Layout) -> tuple[Advice, ...]:
    check = Advice(f"Check that {layout.machine_name(member.host)} can be reached, and that `dfs serve` runs there.")
    remove = ("dfs", "meta", "remove", "--name", member.name)
    text = "If that machine is lost, join another witness. To go on without a witness, remove the lost one."
    return check, Advice(text, commands=(remove,))


def _start_again(servers: Sequence[Disk | Member], reason: str) -> Advice:
    """Advise to restart servers that `dfs serve` did not start."""
    how = "Use what started the servers: systemd, `twistd` or `dfs cluster up`."
    return Advice(f"Start {listed([each.name for each in servers])} again.", joined(how, reason))


def start_members(members: Sequence[Member], layout: Layout) -> Advice:
    if layout.starter is Starter.SERVE:
        return Advice("Read the log of `dfs serve` if this lasts.", "It starts or replaces the metadata server itself.")
    return _start_again(members, "A majority of the metadata servers must be running.")


def await_disks(silent: Sequence[Disk], layout: Layout) -> Advice:
    return Advice(f"Bring back {layout.phrase(silent)}.", COUNTS_AGAIN)


# ---- the metadata


def reach_leader(why: str) -> Advice:
    """Advise what to check when the others follow a leader that does not answer this client.

    :param why: the message of the error.
    """
    return Advice("If this lasts, check the network and its load.", sentence_of(why))


def reach_cluster(layout: Layout, why: str) -> list[Advice]:
    """Advise what to do when no metadata server answers.  ``layout`` has no members if none ever did."""
    start = regain_majority(layout) if layout.members else [Advice("Start `dfs serve`, or the metadata servers.")]
    return [*start, Advice("If they run, check the network.", sentence_of(why))]


def recovery(layout: Layout) -> str:
    """The name, for use in a sentence, of the step that restarts the cluster from a surviving member after a lost
    majority.
    """
    return "`dfs serve --recover`" if layout.starter is Starter.SERVE else "a recovery"


def find_names(layout: Layout) -> str:
    """The clause that says which command brings the names of the files back after all members were lost."""
    if layout.starter is Starter.SERVE:
        return "`dfs serve --recover` restores the names from a backup, or from the chunks"
    return "only `dfs rebuild` finds the files again"


def after_all_members(layout: Layout, backups: int, backups_left: int, mirror: str = "") -> str:
    """Describe what could be recovered if all metadata servers were lost, but not all disks.

    :param backups: the number of metadata backups; ``backups_left`` of them could still be read.
    :param mirror: the name of a backup that has the users and the settings, or "".
    """
    lost = "Users, keys and settings would be lost"
    if mirror:
        lost = f"Users, keys and settings would have to be restored from the backup {mirror}"
    if layout.starter is not Starter.SERVE:
        return f"{lost}; {find_names(layout)}."
    if backups_left:
        return (
            f"{recovery(layout)} would restore names, users, keys and settings from their backup, and add newer files."
        )
    if mirror:
        return f"{recovery(layout)} would find the remaining files again. {lost}."
    why = "their backups would be lost too" if backups else "they have no backup yet; `dfs meta backup` makes one"
    return f"{recovery(layout)} would find the remaining files again. {lost}, because {why}."


def regain_majority(layout: Layout) -> list[Advice]:
    """Advise how to get a leader again while the cause is unknown.  Only a `dfs serve` that has searched for it offers
    a recovery.
    """
    voters = [member for member in layout.members if member.is_voter]
    missing = [member for member in voters if not member.is_up]
    if 2 * len(missing) < len(voters):
        return [Advice("If this lasts, check the network between the metadata servers, and their free space.")]
    if layout.starter is not Starter.SERVE:
        return [start_members(missing, layout)]

    # Without a leader only the members tell of a machine, so one whose members are all silent seems to be down.
    answering = {member.host for member in layout.members if member.is_up}
    down = dict.fromkeys(layout.machine_name(member.host) for member in missing if member.host not in answering)
    disks = [layout.member_name(member) for member in missing if member.host in answering]
    places = [*(f"the machine {name}" for name in down), *disks]
    later = Advice("If that does not help, the log of `dfs serve` names the cause and the next step within a minute.")
    return [bring_back(places), later]


def regain_address(machine: str, address: str) -> Advice:
    """Advise to give a machine the address back at which the others reach it."""
    reason = "dfs then goes on by itself. If the address has changed for good, start `dfs serve` with the new one."
    return Advice(f"Start the VPN or the network that gives {machine} the address {address}.", reason)


def bring_back(places: Sequence[str], reason: str = "") -> Advice:
    """Advise to bring back missing disks and machines.

    :param places: disks and machines.
    :param reason: what is known of them.
    """
    check = "Check that the disks are mounted, and that `dfs serve` runs on each machine."
    return Advice(f"Bring back {listed(places)}.", joined(reason, check))


def choose_branch(evidence: str, layout: Layout, leader: str | None) -> list[Advice]:
    """Advise how to choose between the two branches of forked metadata.

    :param evidence: the subject of a fork.  Only a member's folder has a path.
    :param leader: its folder has the served state.  Another voter may be of the other branch until it is replaced.
    """
    holds = "Until you choose, the trash, expiry rules and deletes free no space."
    merges = "Files that only the other metadata has are added. Its renames, deletes, users and settings are not."
    merges = joined(merges, RESTORED_THERE)
    if layout.starter is not Starter.SERVE:
        return [Advice("Keep the files as they are served now.", joined(merges, holds), (("dfs", "rebuild"),))]

    served = next((member for member in layout.members if member.name == leader and member.path), None)
    if served is None:  # the machines have not told their paths yet
        return [Advice("Look again in a minute. dfs then shows the commands with which you choose.", holds)]

    host, is_folder, path = evidence.partition(":/")
    other = f"/{path}"
    servers: list[Disk | Member] = [*layout.disks, *layout.members]
    if is_folder and (host, dirname(other)) not in [(each.host, each.path) for each in servers]:
        merges = "The other metadata lies on a clone of a disk, so the files that only the clone has are not added."

    here = commands.line_of(layout, served.host)
    own = f"{served.path}/{METADATA}"
    keep = commands.recover(here, "To keep the files as they are served now", joined(merges, holds), own)
    if not is_folder:
        mount = Advice("If a disk with the newer metadata is away, mount it before you choose.")
        elsewhere = Advice("If a machine that serves nothing has that disk, run `dfs status` there.")
        return [mount, elsewhere, keep] if len(layout.machines) > 1 else [mount, keep]

    undone = "That undoes the renames, deletes, users and settings that only the served metadata has."
    undone = joined(undone, "You can choose again later.")
    there = commands.line_of(layout, host)
    if dirname(other) not in (*there.disks, there.metadata):  # the cluster does not know that disk, as with a clone
        there = evolve(there, disks=(*there.disks, dirname(other)))
    return [
        commands.read_only(there, "To look at the files of the other metadata first", other),
        keep,
        commands.recover(there, "To go on from the other metadata instead", undone, other),
    ]


def free_members(full: Sequence[Member], layout: Layout) -> Advice:
    """Advise to free space on the disks of these metadata servers.  They then resume by themselves, so no recovery is
    offered.
    """
    places = listed([layout.member_name(member) for member in full])
    reason = f"Remove what other programs have stored there. {HANDS_OFF}"
    return Advice(f"Free space on the disk{'s' * (len(full) > 1)} of {places}.", reason)


def forget(disks: Sequence[Disk], facts: Facts) -> list[Advice]:
    """Advise to remove these dead disks from the cluster.  Empty until the other disks hold all their data."""
    layout = facts.layout
    healing = facts.healing
    staying = sum(disk.is_working for disk in layout.disks)
    is_healed = healing is not None and not (healing.chunks or healing.counting)
    is_dead = all(disk.state is NodeState.DEAD for disk in disks)
    if not (is_healed and is_dead) or staying < max(scheme.pieces for scheme in facts.schemes):
        return []
    names = tuple(disk.name for disk in disks)
    removals = _commands(("dfs", "node", "remove", name) for name in names)
    lines = (("dfs", "retire", *names),) if layout.starter is Starter.SERVE else removals
    return [Advice(f"Or go on without {layout.phrase(disks)}.", "The other disks have all the data now.", lines)]


def upgrade(where: str) -> Advice:
    """Advise to upgrade servers that the others refuse as too old."""
    why = (
        "Install the version that the others run. If several are too old, stop them all before you restart the first. "
        "Keep the disks as they are: dfs then uses them again."
    )
    return Advice(f"Upgrade dfs on {where}, and restart it.", why)


def announce_maintenance(disks: Sequence[Disk]) -> Advice:
    lines = _commands(("dfs", "node", "maintenance", disk.name, "--for", "10m") for disk in disks)
    text = "Wait for an answer. If you have stopped a disk on purpose, put it into maintenance."
    return Advice(text, "dfs does not replace the copies on a disk that is in maintenance.", lines)


def regain_quorum(layout: Layout) -> Advice:
    """Advise to bring back or add a disk, so that uploads reach their write quorum again.

    A lower scheme would let uploads in too, but it would lower the redundancy of the stored files as well.
    """
    how = f"dfs does not find a disk at a new mount point by itself. {NAME_FOLDER}"
    reason = ""
    if layout.platform():
        reason = ADD_DISK[layout.platform()]
    elif layout.starter is Starter.SERVE:
        reason = how
    return Advice(f"Bring a {layout.noun} back, or add one.", reason, link=GROWTH_PAGE)


def go_on_with_one_disk(layout: Layout) -> list[Advice]:
    """Advise to unmount the read-only disks if only one disk works, so that uploads go on with one copy.

    `dfs serve` takes uploads with one copy only if all other disks are lost, and a read-only one is not.
    """
    others = [disk for disk in layout.disks if not (disk.is_working or disk.is_lost)]
    is_read_only = bool(others) and all(disk.condition is DiskState.READ_ONLY for disk in others)
    is_one_left = sum(disk.is_working for disk in layout.disks) == 1
    if not (layout.starter is Starter.SERVE and is_read_only and is_one_left):
        return []
    text = f"Or go on with one copy, once {layout.phrase(others)} {'is' if len(others) == 1 else 'are'} unmounted."
    reason = (
        f"Unmount only if `{shlex.join(_what_if_lost(others, layout))}` counts no lost file. New files are then lost "
        "if the last disk fails too. If you have set DFS_WRITE_QUORUM to more than 1, unset it and restart."
    )
    return [Advice(text, reason)]


# ---- alarms that no other problem explains


def leave_unsafe_folder(subject: str, layout: Layout) -> list[Advice]:
    """Advise how to move the data out of a folder that is not safe for it.

    :param subject: HOST:PATH of a disk, or else of the folder of --metadata.
    """
    disk = next((disk for disk in layout.disks if subject == f"{disk.host}:{disk.path}"), None)
    if disk is None:
        return [Advice("Start `dfs serve` again, with another folder for --metadata.")]
    if disk.is_leaving:
        return [wait("its files are being moved to the other disks")]

    add = add_disk(layout, "Add the new folders, and keep this one for now.")
    move = "Once they are added, let dfs move the files to them. Move none by hand."
    retire = ("dfs", "retire", disk.name)
    left = sum(other.is_working for other in layout.disks if other is not disk)
    if not left:
        return [add, Advice("Then `dfs status` says how to move its files to them.")]
    if left >= DEFAULT_COPIES:
        return [add, Advice(move, commands=(retire,))]
    reason = f"With the {count(left, 'disk')} left now, files then have {scheme_name(Scheme.copies(left))}."
    lower = ("dfs", "redundancy", "/", str(left), "--yes")
    return [add, Advice(move, reason, (lower, retire))]


def _stop_clone(disk: Disk, layout: Layout) -> Advice:
    text = f"The disk was cloned. The cluster uses the copy at {disk.address}, so stop dfs on the other copy."
    server = f"`dfs serve` on {layout.machine_name(disk.host)}" if layout.starter is Starter.SERVE else disk.name
    keep = "Do not erase that copy: if it was used by itself, it may hold files that the cluster lacks."
    return Advice(text, f"{keep} Then restart {server}, which ends this problem.")


def _replace_slow_disk(disk: Disk | None, layout: Layout) -> list[Advice]:
    """Advise to find out why a disk is slow, and else to replace it.  ``disk`` is None for a metadata disk."""
    check = "Check the disk's cable and `smartctl -a`. If no other program keeps the disk busy, replace it."
    if disk is None:
        return [Advice(check, "The metadata servers on the other disks take over its work where they can.")]
    meanwhile = "Uploads and reads avoid it where they can. dfs uses it as before once it is fast again."
    leave = ("dfs", "retire") if layout.starter is Starter.SERVE else ("dfs", "node", "drain")
    return [
        Advice(check, meanwhile),
        add_disk(layout, f"If it stays slow, add a {layout.noun} to take its place."),
        Advice(
            "Then let dfs move the files off the slow one.",
            "Disks often slow down before they fail.",
            ((*leave, disk.name),),
        ),
    ]


def _check_network(kind: ProblemKind, subject: str, layout: Layout) -> list[Advice]:
    """Advise what to check for a broken or slow link, or a wrong MTU.

    :param subject: the name of a chunk server, or two names with a word between them.
    """
    by_name = {disk.name: disk for disk in layout.disks}
    names = subject.split(" ")
    if names[0] not in by_name or names[-1] not in by_name:
        return [Advice("Check the network between the machines.")]
    source = layout.machine_name(by_name[names[0]].host)
    target = by_name[names[-1]]

    if kind is ProblemKind.SLOW_LINK:
        text = f"Check the network link of {source}: its cable, and the speed that `ethtool` shows."
        return [Advice(text, "dfs makes the copies that an upload has left out afterwards.")]
    if kind is ProblemKind.MTU:
        word = shlex.quote(target.host.strip("[]"))
        text = f"On {source}, run `ping -M do -s 1472 {word}`, and lower the size until it answers."
        return [Advice(text, "That size plus 28 (48 with IPv6) is the MTU to set on both machines.")]
    return [Advice(f"Check that the network and the firewall let {source} connect to {target.address}.")]


def _start_gateway(name: str, layout: Layout) -> Advice:
    host = host_of(name)
    if layout.starter is not Starter.SERVE or host not in layout.machines:
        return Advice("Start the gateway again, and read its log.")
    text = f"Check that `dfs serve` runs on {layout.machine_name(host)}, and read its log."
    return Advice(text, "It starts its gateway by itself. The log of a service is in `sudo journalctl -u dfs`.")


def _renew_key(name: str, layout: Layout) -> Advice:
    servers: list[Disk | Member] = [*layout.disks, *layout.members]
    where = next((layout.machine_name(each.host) for each in servers if each.name == name), "its machine")
    text = f"Copy the key file that `dfs key retire` wrote over the old one on {where}, and restart dfs there."
    return Advice(text, "That file is the --key-file of `dfs key retire`, or else cluster.key in its --dir.")


def _check_metadata_disk(kind: ProblemKind, name: str, layout: Layout) -> list[Advice]:
    check = "Check the disk, its cable and its mount."
    if layout.starter is Starter.SERVE and kind is ProblemKind.METADATA_FOLDER:
        text = "If another disk is mounted there than before, mount the former one again."
        return [Advice(text, "Erase neither. If the former disk is lost, `dfs serve` moves the metadata by itself.")]
    if layout.starter is Starter.SERVE:
        return [Advice(check, "If the disk is lost, `dfs serve` moves the metadata by itself.")]
    restart = f"Then start {name} again." if kind is ProblemKind.METADATA_FOLDER else ""
    remove = ("dfs", "meta", "remove", "--name", name)
    reason = "Then start a server with another name, an empty folder and --join, and add it with `dfs meta add`."
    return [Advice(check, restart), Advice(f"Only if the disk is lost, remove {name}.", reason, (remove,))]


def _end_split_brain(subject: str, layout: Layout, leader: str | None) -> list[Advice]:
    """Advise how to end a split brain, in which the machine ``subject`` runs a separate copy of the cluster."""
    address = next((member.address for member in layout.members if member.name == leader), "ADDRESS:PORT")
    separate = layout.machine_name(subject)
    own = layout.machine_name(host_of(address))
    word = shlex.quote(address)
    text = f"If {separate} was restored from an old snapshot, restart `dfs serve` there with `--meta {word}` added."
    reason = "The files that were stored there are kept, and `dfs status` then says how to add them."
    stop = Advice(f"If instead {own} runs from an old disk, stop `dfs serve` there.")
    compare = f"To tell which is old, run `dfs ls -r` on {separate} and on {own}, and look for your latest files."
    return [Advice(text, reason), stop, Advice(compare)]


def _discard_old_metadata(subject: str, layout: Layout) -> list[Advice]:
    """Advise to inspect the metadata that was set aside at ``subject``, a HOST:PATH, and then to discard it."""
    host, _, path = subject.partition(":/")
    reason = "It erases only that old metadata, for good. Check first that no rename or revocation is missing."
    line = commands.line_of(layout, host)
    inspect = commands.read_only(line, "To see which files it lists", f"/{path}")
    return [inspect, commands.discard(line, "If you miss no file", reason, f"/{path}")]


def _settle_replaced_folder(subject: str, is_served: bool) -> list[Advice]:
    """Advise to mount a chunk server's former disk again, or to remove it from the cluster if it is lost."""
    mount = "If the old disk is not mounted, mount it"
    mount += "." if is_served else ", and start its server again."
    reason = (
        f"{subject} stands for the old folder alone, so the running server stays. "
        "dfs forgets that folder only once all its data has enough copies elsewhere."
    )
    return [Advice(mount), Advice("If it is lost, remove it.", reason, (("dfs", "node", "remove", subject),))]


def _claim_unknown_replicas(subject: str, disk: Disk | None, layout: Layout) -> list[Advice]:
    """Advise a rebuild for replicas that belong to no known file.  Those of a leaving disk may be given up instead."""
    is_served = layout.starter is Starter.SERVE
    reason = (
        "This command reads their names from the data. Files that you had deleted may come back too. "
        "Delete again what you do not want. Until then, the data only takes space."
    )
    rebuild = Advice("Bring back the files that this data belongs to.", reason, (("dfs", "rebuild"),))
    if disk is None or not disk.is_leaving:
        return [rebuild]
    remove = ("dfs", "retire") if is_served else ("dfs", "node", "remove")
    waits = f"The {layout.noun} is leaving the cluster, but is not removed while it holds this data."
    return [rebuild, Advice("Or give this data up for good.", waits, ((*remove, subject, "--discard-unknown"),))]


def for_alarm(kind: ProblemKind, subject: str, layout: Layout, leader: str | None) -> list[Advice]:
    """The advice for an alarm of this kind and subject.  Empty if the alarm's own message says all that is known."""
    is_served = layout.starter is Starter.SERVE
    disk = next((disk for disk in layout.disks if disk.name == subject), None)
    member = next((member for member in layout.members if member.name == subject), None)

    if kind is ProblemKind.FORKED:
        return choose_branch(subject, layout, leader)
    if kind is ProblemKind.SPLIT_BRAIN:
        return _end_split_brain(subject, layout, leader)
    if kind is ProblemKind.METADATA_SET_ASIDE:
        return _discard_old_metadata(subject, layout)

    if kind is ProblemKind.DRAIN:
        return [
            add_disk(layout, f"Add a {layout.noun}."),
            Advice(f"Or keep the {layout.noun} in the cluster.", commands=(("dfs", "node", "undrain", subject),)),
        ]
    if kind is ProblemKind.UNSAFE_FOLDER:
        return leave_unsafe_folder(subject, layout)
    if kind is ProblemKind.REPLACED_FOLDER:
        return _settle_replaced_folder(subject, is_served)
    if kind is ProblemKind.UNKNOWN_REPLICAS:
        return _claim_unknown_replicas(subject, disk, layout)

    if kind in (ProblemKind.METADATA_DISK, ProblemKind.METADATA_FOLDER):
        return _check_metadata_disk(kind, subject, layout)
    if kind is ProblemKind.METADATA_SPACE and member is not None:
        return [free_members([member], layout)]
    if kind is ProblemKind.METADATA_DIFFERS:
        how = "`dfs serve` replaces a metadata server that you remove, with a copy from the others."
        if not is_served:
            how = "Keep the folder of a server that you remove as evidence, and add a new one with `dfs meta add`."
        return [Advice("Test the memory and the disk under a metadata server that differs.", how)]

    if kind is ProblemKind.SLOW_DISK:
        return _replace_slow_disk(disk, layout)
    if kind is ProblemKind.CLONE and disk is not None:
        return [_stop_clone(disk, layout)]
    if kind in (ProblemKind.BROKEN_LINK, ProblemKind.SLOW_LINK, ProblemKind.MTU):
        return _check_network(kind, subject, layout)
    if kind is ProblemKind.GATEWAY:
        return [_start_gateway(subject, layout)]
    if kind is ProblemKind.WEAK_DENY:
        return [_store_policy_again(subject[:-1])]
    if kind is ProblemKind.UNNAMED_KEY:
        return [_settle_key(subject)]
    if kind is ProblemKind.RETIRED_KEY:
        return [_renew_key(subject, layout)]
    if kind is ProblemKind.UNUSED_FOLDER:
        machine = layout.machine_name(subject.partition(":/")[0])
        text = f"To end this problem without using the folder, start `dfs serve` without it on {machine}."
        remove = shlex.join(["sudo", "dfs", "serve", "--install", "--without", f"/{subject.partition(':/')[2]}"])
        service = "" if layout.platform() else f"For a service, type `{remove}`."
        return [Advice(text, joined("That changes nothing in the folder.", service))]
    return [CURES[kind]] if kind in CURES else []


def _settle_key(access_key: str) -> Advice:
    """Both ways are in one advice, because a notice and `dfs status --check` show only the first."""
    key = f"--key={access_key}"
    keep = shlex.join(["dfs", "user", "enable", "admin", key])
    text = f"If your programs need this key, confirm it with `{keep}`. Otherwise revoke it."
    return Advice(text, commands=(("dfs", "user", "revoke", "admin", key),))


def _store_policy_again(bucket: str) -> Advice:
    named = shlex.quote(bucket)
    how = (
        f"Fetch it with `aws s3api get-bucket-policy --bucket {named} --query Policy --output text > policy.json`, "
        f"and store it with `aws s3api put-bucket-policy --bucket {named} --policy file://policy.json`. "
        "If the Deny is meant only for strangers, first replace it by a narrower Allow."
    )
    return Advice("Store the bucket's policy again. Its Deny then holds for every key.", how)


# ---- while nothing is wrong


def finish_upgrade(layout: Layout) -> list[Advice]:
    """Advise to upgrade the servers that run an older version.  Empty while all run the same."""
    if len(versions := layout.versions) < 2:
        return []
    *older, newest = versions
    names = [name for version in older for name in versions[version]]
    who = listed(names) if len(names) <= MAX_NAMED else f"{names[0]} and {len(names) - 1} others"
    order = ", one at a time" * (len(names) > 1)
    return [Advice(f"Upgrade {who} to {newest}{order}.", "New features may be refused until then.")]


def precautions(facts: Facts) -> list[Advice]:
    layout = facts.layout
    todo = []
    if len(layout.drives) == 1:
        if any(alarm.kind == ProblemKind.UNUSED_FOLDER for alarm in facts.alarms):  # it does not tell the folder's role
            reason = "Fix the folder that is not used. It then becomes the second disk, unless it is for --metadata."
            todo.append(Advice("The files need a second disk to survive the loss of one.", reason, link=GROWTH_PAGE))
        else:
            todo.append(add_disk(layout, "Add a second disk.", "Then your files can survive the loss of one."))
    elif len(layout.machines) == 1 and facts.lacks_backup:
        reason = "All disks are in one machine, so fire or theft would take them all."
        todo.append(Advice("Add a backup or a second machine.", reason, link=GROWTH_PAGE))
    if facts.notifies_nobody:
        reason = "Nobody is told when a disk dies. To get a message, run `dfs notify add URL`."
        todo.append(Advice("Set up notifications.", reason, link="#/notifications"))
    todo += _former_backups(facts)
    return [*_better_scheme(facts), *todo, *_faster_metadata(facts), *_superseded_metadata(facts)]


def _former_backups(facts: Facts) -> list[Advice]:
    """The advice to replace the encrypted mirrors by repositories."""
    mirrors = [each for each in facts.mirrors if each.is_encrypted and not each.is_repository]
    if not mirrors:
        return []
    reason = (
        "The format of dfs 0.8.0 shows the names of your files, and a later release will only restore it. "
        "Add a backup on an empty disk or in a new bucket. Once that is current, remove the former one."
    )
    names = [each.name for each in mirrors]
    settings = dict.fromkeys(each.settings_flags for each in mirrors[:MAX_COMMANDS])
    additions = [("dfs", "mirror", "add", "NAME", "--all", "--to", "TARGET", *flags) for flags in settings]
    removals = [("dfs", "mirror", "remove", name) for name in names[:MAX_COMMANDS]]
    text = f"Replace the backup{'s' * (len(names) > 1)} {listed(names)}."
    return [Advice(text, reason, (*additions, *removals), "#/backup")]


def _superseded_metadata(facts: Facts) -> list[Advice]:
    layout = facts.layout
    reason = (
        "It is from before a recovery, or from a disk that was away. "
        "The cluster has all its changes, or it is too old to compare."
    )
    return [
        commands.discard(
            commands.line_of(layout, folder.host),
            f"To free the {format_size(folder.length)} that old metadata takes",
            reason,
            folder.path,
        )
        for folder in (facts.backups.superseded if facts.backups else ())[:MAX_COMMANDS]
    ]


def _faster_metadata(facts: Facts) -> list[Advice]:
    """Advise to put the metadata on an SSD, if it is large and the leader reads it from a spinning disk."""
    layout = facts.layout
    length = tables_length(facts.files, sum(disk.chunks for disk in layout.disks))
    leading = {member.disk for member in layout.members if member.name == facts.leader}
    spins = any(disk.is_rotational and disk.name in leading for disk in layout.disks)
    has_metadata_disk = any(is_metadata_disk(each.disk) for each in layout.members if each not in layout.witnesses)
    if length < LARGE_TABLES or not spins or has_metadata_disk:
        return []
    reason = (
        f"It takes about {format_size(length)} on a spinning disk, where each lookup may cost a seek. Start "
        f"`dfs serve` again with `--metadata FOLDER`, on an SSD that has {format_size(4 * length)} free. "
        "For a service, type `sudo dfs serve --install --metadata FOLDER`."
    )
    return [Advice("Put the metadata on an SSD.", reason)]


def _better_scheme(facts: Facts) -> list[Advice]:
    """Advise a safer or smaller redundancy scheme, if one is no less safe in any way and the stored files would fit in
    it.
    """
    machines = facts.coding.machines if facts.coding else ()
    present = facts.scheme
    better = safe_scheme(machines) if machines else present
    if facts.replication or is_weaker(better, present, machines):  # a writer's own number follows no scheme
        return []
    working = [disk for disk in facts.layout.disks if disk.is_working]
    if sum(machines) > len(working):  # a silent disk may have been replaced, and then counts twice
        return []
    if fitting(better, working) < facts.stored * (1 - present.overhead / better.overhead):
        return []
    sizes = machine_sizes(facts.layout)
    is_too_small = any(sizes[host] < 2 * facts.stored for host in small_machines(facts.layout))
    if better.overhead > present.overhead and is_too_small:  # a copy of each file would soon fill it
        return []

    survived = machines_survived(better, machines)
    if survived > machines_survived(present, machines):
        gain = f"survive the loss of {count(survived, 'machine')}, at {better.overhead:.2f} times their size"
    elif better.overhead < present.overhead and better.is_coded:
        gain = f"take {1 - better.overhead / present.overhead:.0%} less space"
    elif better.parity > present.parity:
        gain = "be safer"
    else:
        return []
    return [Advice(f"With {better} the files would {gain}.", commands=(("dfs", "redundancy", "/", better.word),))]


def repair_copy(mirrors: Iterable[MirrorStatus]) -> Iterator[Advice]:
    """The advice for each of these mirrors whose test has found damage at the target."""
    for mirror in (each for each in mirrors if each.test_problem):
        address = mirror.target_address
        flags = tuple("--to" if word == "--from" else word for word in mirror.target_flags)
        text = "Check the whole backup, and repair it."
        if mirror.is_stored:
            address, flags = "", ()
        elif address.startswith("dfs:") and "--to" not in flags:
            text = "At the second site, check the whole backup, and repair it."
            flags += ("--from", "FILE")
        command = ("dfs", "mirror", "check", mirror.name, *filter(None, [address]), "--repair", *flags)
        yield Advice(text, "The weekly test reads only a sample, so more files may be damaged.", (command,))


def restore_lost(mirrors: Iterable[MirrorStatus]) -> tuple[Advice, ...]:
    """The advice to bring unreadable files back from these mirrors, if one has a copy."""
    usable = [each for each in mirrors if each.copied_up_to_ms is not None]
    usable = [each for each in usable if each.is_stored or each.target_address]
    whole = [each for each in usable if each.folder == ALL_BUCKETS]
    whole.sort(key=lambda each: bool(each.left_out))
    reason = "This command replaces only the files that cannot be read, and verifies their checksums."
    lines = []
    for mirror in (whole[:1] or usable)[:MAX_COMMANDS]:
        address = mirror.name if mirror.is_stored else mirror.target_address
        flags = () if mirror.is_stored else mirror.target_flags
        if address.startswith("dfs:") and "--from" not in flags:  # the mirror runs at the second site
            flags = ("--from", SECOND_LOGIN)
        lines.append(("dfs", "mirror", "restore", address, "--lost", *flags))
    if any(SECOND_LOGIN in words for words in lines):
        reason += f" {SECOND_LOGIN} is a file with a login that may read and list the copy at the second site."
    return (Advice("If files stay unreadable, restore them from the backup.", reason, tuple(lines)),) if lines else ()

"""Disk faults: disks that are slow, full, fail, or hold other bytes than were written."""

from collections.abc import Callable

from dfs.disk.errors import DiskError
from dfs.disk.watermarks import watermarks_of
from dfs.protocol.values import CHUNK_SIZE
from dfs.simulation.cluster.cluster import DATA
from dfs.simulation.cluster.disk_view import paths, peek, peek_part
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.faults.context import FaultContext
from dfs.simulation.faults.rot_map import RotMap, Spot
from dfs.simulation.world.inode import SECTOR

HUGE = 1 << 40
"""Bytes that are always enough."""


def slow_disk(context: FaultContext, rot_map: RotMap) -> None:
    """Make every operation of one disk take 10 to 1000 times as long, for a while (S23)."""
    node = context.any_node()
    node.host.disk.slowness = context.dice.pick([10.0, 100.0, 1000.0])
    context.note("slow disk", f"{node.name} {node.host.disk.slowness}")
    context.later(0.3, 4.0, lambda: setattr(node.host.disk, "slowness", 1.0))


def full_disk(context: FaultContext, rot_map: RotMap) -> None:
    """Let another program fill a disk, to its last bytes or to one of its watermarks (S21).  It may go on to take what
    becomes free, and a metadata server may end because of it.
    """
    node = context.any_node()
    disk = node.host.disk
    sharing = [each for each in context.cluster.nodes.values() if each.host.disk.volume is disk.volume]
    context.excused |= dict.fromkeys(each.name for each in sharing)
    watermarks = watermarks_of(disk.capacity)
    disk.fill(context.dice.pick([0, 1000, 100_000, watermarks.log + 1000, watermarks.uploads + CHUNK_SIZE + 100_000]))
    context.note("full disk", f"{node.name} {disk.free}")

    def take() -> None:
        if disk.volume.foreign:
            disk.fill(0)
            context.cluster.world.clock.callLater(0.05, take)

    if not disk.free:
        take()

    def fits() -> None:
        disk.volume.foreign = 0
        for each in sharing:
            context.start(each)

    context.later(0.5, 5.0, fits)


def failed_sync(context: FaultContext, rot_map: RotMap) -> None:
    """Fail one sync on a server's disk: a chunk server then takes no more writes, and a metadata server ends (S31).
    The machine must be restarted, since the kernel's memory differs from the disk.
    """
    node = context.any_node()
    context.note("failed sync", node.name)
    node.host.disk.inject("sync", error=DiskError)
    context.excused[node.name] = None
    context.broken[node.name] = None
    context.later(1.0, 5.0, lambda: replace(context, node))


CHANGES = ("pwrite", "allocate", "rename", "unlink", "sync_folder")
"""What else of a disk may fail, with the process ending or not."""


def failed_change(context: FaultContext, rot_map: RotMap) -> None:
    """Fail a few writes, renames, removals or folder syncs on one disk, and nothing else (S31)."""
    node = context.any_node()
    operation = context.dice.pick(CHANGES)
    count = 1 + context.dice.below(3)
    context.note(f"failed {operation}", f"{node.name} {count}")
    node.host.disk.inject(operation, DATA, error=DiskError, count=count)
    context.excused[node.name] = None
    context.broken[node.name] = None
    context.later(1.0, 5.0, lambda: replace(context, node))


def replace(context: FaultContext, node: SimulatedNode) -> None:
    """Repair the disk and restart the machine."""
    context.broken.pop(node.name, None)
    node.host.disk.recover()
    node.crash()
    context.start(node)


def dead_disk(context: FaultContext, rot_map: RotMap) -> None:
    """Fail every operation of one disk until its machine is restarted (S49)."""
    node = context.any_node()
    context.note("dead disk", node.name)
    node.host.disk.shut_down()
    rot_map.unread[node.name] = context.excused[node.name] = context.broken[node.name] = None
    context.later(1.0, 8.0, lambda: replace(context, node))


def unmounted_disk(context: FaultContext, rot_map: RotMap) -> None:
    """Unmount a server's data folder for a while (S49).  A metadata server ends because of it."""
    node = context.any_node()
    context.note("unmounted disk", node.name)
    node.host.disk.unmount(DATA)
    _for_a_while(context, node, lambda: node.host.disk.unmount(""))


def frozen_disk(context: FaultContext, rot_map: RotMap) -> None:
    """Let a disk answer nothing for a while (S49).  At times the leader's disk and others stall or spin up with it,
    each for a time of its own, which may outlast the leader's timeout (R12).
    """
    nodes = [context.any_node()]
    longest = 9.0
    if context.dice.chance(0.4):
        leader = context.cluster.leader()
        longest = 14.0
        everyone = context.cluster.nodes.values()
        nodes = [node for node in everyone if node in (*nodes, leader) or context.dice.chance(0.3)]
    context.note("frozen disk", " ".join(node.name for node in nodes))
    for node in nodes:
        node.host.disk.freeze()
        context.later(0.5, longest, node.host.disk.thaw)


def read_only_disk(context: FaultContext, rot_map: RotMap) -> None:
    """Let a disk refuse writes for a while (S50).  A metadata server may end because of it."""
    node = context.any_node()
    context.note("read-only disk", node.name)
    node.host.disk.read_only = True
    _for_a_while(context, node, lambda: setattr(node.host.disk, "read_only", False))


def _for_a_while(context: FaultContext, node: SimulatedNode, mend: Callable[[], None]) -> None:
    """Call ``mend`` after a random time, and then start the server if it has ended."""
    context.excused[node.name] = None

    def end() -> None:
        mend()
        context.start(node)

    context.later(0.5, 8.0, end)


def read_error(context: FaultContext, rot_map: RotMap) -> None:
    """Fail a few reads on one disk.  They succeed when tried again."""
    node = context.any_node()
    count = 1 + context.dice.below(4)
    context.note("read error", f"{node.name} {count}")
    rot_map.unread[node.name] = None
    context.excused[node.name] = None
    disk = node.host.disk
    fault = disk.inject("pread", DATA, error=DiskError, count=count)

    def passes() -> None:
        disk.recover(fault)
        context.start(node)

    context.later(0.5, 4.0, passes)


def rot(context: FaultContext, rot_map: RotMap) -> None:
    """Inject bit rot: flip one bit of a replica (S11)."""
    node = context.dice.pick(list(context.cluster.chunks.values()))
    found = rot_map.areas(node.name)
    if found:
        path, start, length = context.dice.pick(found)
        offset = start + context.dice.below(length)
        before = peek_part(node.host.disk, path, offset, 1)
        context.note("rot of a chunk", f"{node.name} {path} {offset}")
        rot_map.spoil(node, path, offset, bytes([before[0] ^ 1 << context.dice.below(8)]))


def misdirected(context: FaultContext, rot_map: RotMap) -> None:
    """Inject a misdirected write: overwrite sectors of a replica with those of another file."""
    node = context.dice.pick(list(context.cluster.chunks.values()))
    found = rot_map.areas(node.name)
    if not found:
        return
    path, first, reach = context.dice.pick(found)
    source = peek(node.host.disk, context.dice.pick(paths(node.host.disk, DATA))) or b"\0"
    offset = first + context.dice.below(reach // SECTOR + 1) * SECTOR
    start = context.dice.below(len(source) // SECTOR + 1) * SECTOR
    length = min(SECTOR * context.dice.pick([1, 8]), first + reach - offset, len(source) - start)
    context.note("misdirected write", f"{node.name} {path} {offset} {length}")
    rot_map.spoil(node, path, offset, source[start : start + length])


def rot_of_a_server(context: FaultContext, rot_map: RotMap) -> None:
    """Flip a bit in a server's own files: log, tables, vote or identity (S30).  The server may end and refuse to start
    until the bytes are put back.
    """
    node = context.any_node()
    found = rot_map.own_files(node) if rot_map.may_spoil(node) else []
    if not found:
        return
    path, reach = context.dice.pick(found)
    offset = context.dice.below(reach)
    content = peek(node.host.disk, path) or b""
    where = path.removeprefix(f"{DATA}/").split("/")[0]
    context.note(f"rot of {where}", f"{node.name} {path} {offset}")
    context.excused[node.name] = None
    if context.dice.chance(0.6):
        node.kill()
    rot_map.spots[node.name] = rot_map.spoil(node, path, offset, bytes([content[offset] ^ 1 << context.dice.below(8)]))
    context.start(node)
    context.later(1.0, 6.0, lambda: put_back(context, rot_map, rot_map.spots.get(node.name)))


def put_back(context: FaultContext, rot_map: RotMap, spot: Spot | None) -> None:
    """Undo the damage, and restart the server."""
    if spot is not None and rot_map.spots.get(spot.node.name) is spot:
        del rot_map.spots[spot.node.name]
        context.world.note(f"put back {spot.node.name} {spot.path}")
        spot.node.kill()
        spot.take_back()
        context.start(spot.node)


type Kind = Callable[[FaultContext, RotMap], None]

KINDS: dict[str, tuple[Kind, float]] = {
    "slow_disk": (slow_disk, 2.0),
    "full_disk": (full_disk, 1.0),
    "failed_sync": (failed_sync, 1.0),
    "failed_change": (failed_change, 1.0),
    "dead_disk": (dead_disk, 0.5),
    "unmounted_disk": (unmounted_disk, 0.5),
    "frozen_disk": (frozen_disk, 0.5),
    "read_only_disk": (read_only_disk, 0.5),
    "read_error": (read_error, 1.0),
    "rot": (rot, 1.5),
    "misdirected": (misdirected, 0.7),
    "rot_of_a_server": (rot_of_a_server, 0.7),
}
"""Each kind with its usual weight."""

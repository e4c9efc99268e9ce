"""Tables of a metadata server that are damaged or hang (S80, S81).

The member must replace them by itself.  The fault comes while all other members run with sound tables.
"""

from collections.abc import Callable

from dfs.kv.errors import StoreCorrupt
from dfs.kv.interfaces import Batch
from dfs.kv.memory import MemoryStore
from dfs.metaserver.damaged_tables import DAMAGED
from dfs.simulation.cluster.cluster import DATA
from dfs.simulation.cluster.disk_view import peek
from dfs.simulation.cluster.inspection import core_of, store_of
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.faults.context import FaultContext
from dfs.simulation.faults.rot_map import RotMap

STRAY_KEY = b"\xfe stray"
"""A key of no table, so that clients get right answers until the scrub finds it."""


def fail_a_check(node: SimulatedNode) -> None:
    """Make this member's store report corruption at its next call."""
    store = store_of(node.program)
    assert isinstance(store, MemoryStore)
    store._guard.fail(StoreCorrupt("a page fails its check"))


def add_a_stray(node: SimulatedNode) -> None:
    """Corrupt this member's tables silently: add a record that no check of the storage engine objects to."""
    store_of(node.program).apply(Batch({STRAY_KEY: b""}))


def spin(node: SimulatedNode) -> None:
    """Make the next call on the thread of this member's tables loop for ever."""
    node.program._executor.spins = True


def has_sound_tables(node: SimulatedNode) -> bool:
    """Whether a member runs with tables that are neither damaged nor being fetched."""
    core = core_of(node.program) if node.up and not node.stopping else None
    if core is None or core.needs_snapshot or node.program.is_damaged or node.program._executor.spins:
        return False
    machine = node.program._machine
    store = machine._store
    is_marked = peek(node.host.disk, f"{DATA}/tables/{DAMAGED}") is not None
    return not (is_marked or machine.damage or store._guard.failure or STRAY_KEY in store._values)


def _victim(context: FaultContext, rot_map: RotMap) -> SimulatedNode | None:
    members = list(context.cluster.meta.values())
    if any(node.name in rot_map.spots for node in members) or not all(map(has_sound_tables, members)):
        return None
    cores = [core_of(node.program) for node in members]
    if any(core is None or len(core.configuration.voters) < 3 for core in cores):
        return None
    return context.dice.pick(members)


def _kind(name: str, damage: Callable[[SimulatedNode], None]) -> Callable[[FaultContext, RotMap], None]:
    def fault(context: FaultContext, rot_map: RotMap) -> None:
        if (node := _victim(context, rot_map)) is None:
            return
        context.note(name, node.name)
        context.excused[node.name] = None
        damage(node)

    return fault


KINDS = {
    "damaged_tables": (_kind("damaged tables", fail_a_check), 0.4),
    "hanging_tables": (_kind("hanging tables", spin), 0.3),
    "stray_record": (_kind("stray record", add_a_stray), 0.3),
}
"""Each kind with its usual weight."""

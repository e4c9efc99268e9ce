"""Tells when simulated machines have settled, so that a test need not wait for a fixed time."""

from dfs.protocol.values import NodeState
from dfs.serve.service import CALM_INTERVAL

STABLE_FOR = CALM_INTERVAL + 1.0
"""Seconds in which each machine makes another round.  Before that, its view may be older than the test's last step."""


def settled_state(machine):
    """What this running machine has said, recorded and seen, or None while something is under way."""
    view = machine.service and machine.service._reconciler.view
    if not (machine.is_announced and view and view.is_settled):
        return None
    members, nodes, disks = view.members.members, view.nodes.values(), machine.state.disks
    do_all_vote = all(member.alive and member.voter and member.caught_up for member in members)
    are_records_saved = all(disk.saved == disk.record for disk in disks)
    if not (do_all_vote and are_records_saved) or any(node.state is NodeState.SUSPECT for node in nodes):
        return None

    local = len(machine.messages), machine.state.config, [disk.record for disk in disks], dict(machine.system.memory)
    seen = view.members.term, [member.name for member in members], [(node.state, node.chunks) for node in nodes]
    return local, seen


class Settling:
    """A condition to poll: all running machines have nothing under way, and have not changed for STABLE_FOR."""

    def __init__(self, owner):
        self._owner = owner
        self._states = None
        self._since = owner.world.clock.now

    def is_over(self):
        now = self._owner.world.clock.now
        states = [settled_state(machine) for machine in self._owner.all_machines if machine.state]
        if not states or None in states or states != self._states:
            self._states, self._since = states, now
        return now - self._since >= STABLE_FOR

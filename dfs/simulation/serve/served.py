"""Checks that a machine never steps back: it serves no state that lacks a change which it has served before and still
holds.

It may leave its branch in two cases.  The owner has chosen another with `--recover --from`.  Or an event has taken the
change from members, or has left only an older clone of their drive, and these have elected a leader without it; that
shows in an epoch that has stayed the same.  A plain `--recover`, here or elsewhere, is no such case, unless it takes
the machine back to changes that it had served earlier.  It has served both branches then, and no state has the changes
of both.

Until somebody types `--recover` or brings the past back, the rule is stricter: every served state has every
acknowledged change.  So dfs never forks the history by itself.

A recovery keeps its member's address.  So when two branches can first reach each other, a client may be served by
either, until its machine's next round has told them apart.  That may last for STRAY_TIMEOUT, and only while the machine
itself does not follow that branch.

Nor does a machine go round in circles: between two events it changes its branch at most MAX_SWITCHES times.

Only one process ever leads in a run.  Every comparison of two lineages relies on that.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from itertools import permutations

from dfs.metaserver.server import MetaServer
from dfs.runtime.disk_names import disk_of
from dfs.simulation.serve.changes import Change, Kind, ServedState
from dfs.simulation.serve.drives import Drive
from dfs.simulation.serve.holdings import record_of
from dfs.simulation.serve.ledger import Ledger
from dfs.simulation.serve.machines import ServedMachine

STRAY_TIMEOUT = 6.0
MAX_SWITCHES = 8


class ServedCheck:
    def __init__(self, ledger: Ledger) -> None:
        self.violations: list[str] = []
        self._ledger = ledger
        self._served: dict[ServedMachine, dict[Change, int]] = {}  # with the epoch in which each was last served
        self._choices: set[tuple[int, int]] = set()  # an epoch, and the one that the owner has chosen over it
        self._shown: defaultdict[ServedMachine, list[set[Change]]] = defaultdict(list)  # by each of its states
        self._recoveries: set[tuple[ServedMachine, int]] = set()  # with the epoch that a plain `--recover` has begun
        self._stand_ins: set[tuple[ServedMachine, Drive, Drive]] = set()  # with an original and its clone
        self._switches: Counter[ServedMachine] = Counter()  # since the last event
        self._leaders: dict[int, MetaServer] = {}  # by the id of their run

    def observe(self, machine: ServedMachine, state: ServedState, changes: list[Change]) -> None:
        """Check a state that a client of this machine was shown against the changes that the machine has served before.

        :param changes: those that were acknowledged before it asked.
        """
        for change in changes if self._ledger.is_whole else ():
            if not change.is_shown_by(state):
                self._report(machine, f"serves a state without {change}, although no past was brought back")

        held = self._ledger.holdings(machine.usable_drives()).applied
        shown = {change for change in changes if _is_proven(change, state)} - self._deletes_not_made(state)
        forgotten = self._ledger.thinned.keys() | self._missing_on_clones()
        has_returned = (machine, state.epoch) in self._recoveries and self._is_earlier_branch(machine, shown)
        for change, epoch in self._served.get(machine, {}).items():
            is_outvoted = change in forgotten and epoch == state.epoch
            is_given_up = change in self._ledger.given_up or (epoch, state.epoch) in self._choices
            if change in held and not change.is_shown_by(state) and not (is_outvoted or is_given_up or has_returned):
                self._report(machine, f"serves a state without {change}, which it has served and still holds")

        self._shown[machine].append(shown)
        self._served[machine] = {each: state.epoch for each in changes if each in held and each in shown}

    def _deletes_not_made(self, state: ServedState) -> set[Change]:
        """The deletes that an event has taken from some drive, and that the leader's drive lacks.  A state from before
        the upload lists no such file either, so the missing name does not prove that the delete is served.
        """
        deletes = {change for change in self._ledger.thinned if change.kind is Kind.DELETE}
        if not deletes:
            return set()
        drives = self._ledger.drives_of(disk_of(state.leader))
        return deletes - self._ledger.holdings(drives).entries if drives else set()

    def _is_earlier_branch(self, machine: ServedMachine, shown: set[Change]) -> bool:
        """Whether these changes include all of a state that the machine has served, and that its latest one lacked."""
        states = self._shown[machine]
        return any(earlier <= shown and not earlier <= states[-1] for earlier in states[:-1])

    def note_switch(self, machine: ServedMachine) -> None:
        """Check that a machine which has just followed another branch does not do so again and again."""
        self._switches[machine] += 1
        if self._switches[machine] == MAX_SWITCHES + 1:
            self._report(machine, "keeps switching between branches")

    def note_leaders(self, machine: ServedMachine) -> None:
        """Check that no member of this machine takes changes in a run in which another process has taken some."""
        for member in machine.launcher.members():
            leader = member._leadership.leader if member._leadership else None
            if leader is not None and leader.loaded and leader.active:
                run = leader.services.machine.lineage.runs[-1]
                if self._leaders.setdefault(run.id, member) is not member:
                    self._report(machine, "leads in the run of another process")

    def _report(self, machine: ServedMachine, deed: str) -> None:
        violation = f"{machine.name} {deed}"
        machine.host.world.note(f"VIOLATION {violation}")
        self.violations.append(violation)

    def note_clones(self, machine: ServedMachine) -> None:
        """Record the clones that may stand in for a drive of this machine, because that one is away."""
        usable = machine.usable_drives()
        names = {drive: record.name for drive in machine.drives.values() if (record := record_of(drive))}
        for away, clone in permutations(names, 2):
            if names[away] == names[clone] and clone in usable and away not in usable:
                self._stand_ins.add((machine, away, clone))

    def _missing_on_clones(self) -> set[Change]:
        """The changes that a clone which has stood in for its original still lacks, while it is plugged in."""
        missing: set[Change] = set()
        for machine, original, clone in self._stand_ins:
            if clone in machine.drives.values():
                missing |= self._ledger.holdings([original]).entries - self._ledger.holdings([clone]).entries
        return missing

    def review(self) -> None:
        """Start anew after an event.  Forget the served changes that a machine's usable drives lack at the moment,
        because it may go on without them, and get the drive back later.
        """
        self._switches.clear()
        for machine, served in self._served.items():
            held = self._ledger.holdings(machine.usable_drives()).applied
            self._served[machine] = {change: epoch for change, epoch in served.items() if change in held}

    def forget(self, machine: ServedMachine) -> None:
        """Forget what this machine has served, because an event has erased its own record of that."""
        self._served.pop(machine, None)

    def note_choice(self, chosen: int, others: Iterable[int]) -> None:
        """Record which epoch the owner has chosen.  The machines of the other epochs may go on serving those until they
        learn of the choice.
        """
        self._choices = {(other, chosen) for other in others if other != chosen}

    def note_recovery(self, machine: ServedMachine, epoch: int) -> None:
        """Record that a plain `--recover` on this machine has begun an epoch."""
        self._recoveries.add((machine, epoch))

    def forget_all(self) -> None:
        """Forget what all machines have served, because the owner has chosen a branch, or has had files added that may
        have been deleted.
        """
        self._served.clear()


def _is_proven(change: Change, state: ServedState) -> bool:
    """Whether the state has the change.  One that has never had the user shows no key either."""
    is_vacuous = change.kind is Kind.REVOCATION and change.subject not in state.has_key
    return change.is_shown_by(state) and not is_vacuous

"""Where the metadata members belong, and the next step to get them there. Pure.

There are three voters, or as many as there are disks. Each lies on a disk of its own, and they are spread over as many
machines as possible. A member is added and has caught up before the one that it replaces is removed.  A member leaves a
disk that another program has filled, if its machine has a disk with room.  A metadata disk gets a member in the place
of a data disk, if the members are then spread as well as before.

Every machine computes the same step from what the leader says. The machine of the disk adds a member; the machine of
the leader promotes and removes. Raft refuses any step that would cost the majority.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container, Mapping

from attrs import frozen

from dfs.client.health.words import in_order
from dfs.disk.marks import Fullness
from dfs.runtime.local_cluster import disk_of

VOTERS = 3

MACHINE_WAIT = 3600.0
"""Seconds for which the member of a silent machine keeps its vote, if its successor would share a machine. Each
replacement uses up a name for good, so a reboot should not cause one."""


@frozen
class Place:
    """A disk. ``is_leaving``: it is being drained or removed. ``is_excused``: its absence was announced."""

    machine: str
    is_alive: bool = True
    is_leaving: bool = False
    is_excused: bool = False
    fullness: Fullness = Fullness.ROOMY
    is_for_metadata: bool = False

    @property
    def is_full(self) -> bool:
        return self.fullness >= Fullness.FULL


@frozen
class Seat:
    """A member. ``silent_for`` is in seconds, and None while it answers."""

    name: str
    is_voter: bool = True
    is_caught_up: bool = True
    silent_for: float | None = None


@frozen
class Add:
    disk: str


@frozen
class Promote:
    member: str


@frozen
class Remove:
    member: str


@frozen
class Wait:
    """A learner is catching up."""


Step = Add | Promote | Remove | Wait | None


def next_step(
    places: Mapping[str, Place], seats: Collection[Seat], patience: float, prepared: Container[str] = ()
) -> Step:
    """None if the members are where they belong, or if somebody added one by hand.

    :param patience: seconds of silence after which a member counts as lost.
    :param prepared: this machine's disks that have a member's folder.  One of them is taken before an equally good
        disk of the same machine, because the name of a member that is given up cannot be used again.
    """
    if not all(disk_of(seat.name) for seat in seats):
        return None
    seats = sorted(seats, key=lambda seat: in_order(seat.name))
    place_of = {seat.name: places.get(disk_of(seat.name), Place("", False, True)) for seat in seats}
    leaving = [seat for seat in seats if place_of[seat.name].is_leaving]
    lost = [seat for seat in seats if (seat.silent_for or 0) > patience and not place_of[seat.name].is_excused]
    voters = [seat for seat in seats if seat.is_voter]
    good = [seat for seat in voters if seat not in leaving and seat not in lost]
    cramped = [seat for seat in good if place_of[seat.name].fullness is Fullness.OVERFULL]
    crowd = Counter(place_of[seat.name].machine for seat in good)
    slow = [seat for seat in voters if not place_of[seat.name].is_for_metadata]
    is_whole = len(good) == len(voters) and all(seat.silent_for is None for seat in voters)

    if len(voters) > VOTERS:
        worst = max(
            reversed(voters),
            key=lambda seat: (
                seat not in good, seat.silent_for is not None, crowd[place_of[seat.name].machine], seat in cramped,
                seat in slow,
            ),
        )
        return Remove(worst.name)
    for seat in (seat for seat in seats if not seat.is_voter):
        if seat in leaving or (seat in lost and not place_of[seat.name].is_alive):
            return Remove(seat.name)
        if seat not in lost:  # one that is lost on a live disk keeps its place, or it would be made anew without end
            return Promote(seat.name) if seat.is_caught_up and seat.silent_for is None else Wait()

    for seat in cramped if is_whole and len(voters) > 1 else ():
        if seat not in slow:  # only its machine knows that it is full, so another one would remove its successor
            return Remove(seat.name)

    taken = {disk_of(seat.name) for seat in seats}
    free = [
        name
        for name, place in places.items()
        if name not in taken and place.is_alive and not place.is_leaving and place.fullness < Fullness.OVERFULL
    ]
    if not free:
        useless = [seat for seat in voters if seat in leaving and place_of[seat.name].is_alive]
        useless += [seat for seat in voters if seat not in good and len(voters) == VOTERS and _is_gone(seat, places)]
        useless += [seat for seat in voters if _is_given_up(seat, voters, place_of)]
        return Remove(useless[0].name) if useless and len(voters) > 1 else None
    best = min(free, key=lambda name: (crowd[places[name].machine], *_unfitness(places[name]), in_order(name)))
    alike = places[best].machine, _unfitness(places[best])
    best = next((n for n in free if n in prepared and (places[n].machine, _unfitness(places[n])) == alike), best)
    neighbours = crowd[places[best].machine]
    running = {place.machine for place in places.values() if place.is_alive}
    for seat in (seat for seat in voters if seat not in good):
        is_due = seat in leaving or place_of[seat.name].machine in running or (seat.silent_for or 0) > MACHINE_WAIT
        if is_due or not neighbours:
            return Add(best)
    if is_whole and (len(voters) < VOTERS or neighbours + 1 < max(crowd.values())):
        return Add(best)
    for name in sorted(free, key=in_order) if is_whole else ():
        if places[name].is_for_metadata and not places[name].is_full:
            then = crowd + Counter([places[name].machine])  # one of the most crowded machines then loses a member
            if any(then[place_of[seat.name].machine] == max(then.values()) for seat in slow):
                return Add(name)
    for seat in cramped if is_whole else ():  # it moves within its machine, so that the members stay as far apart
        machine = place_of[seat.name].machine
        if roomy := [name for name in free if places[name].machine == machine and not places[name].is_full]:
            return Add(min(roomy, key=in_order))
    return None


def _unfitness(place: Place) -> tuple[bool, bool]:
    return place.is_full, not place.is_for_metadata


def _is_gone(seat: Seat, places: Mapping[str, Place]) -> bool:
    """Whether a member that is lost will not return: its disk is being forgotten, or works without it."""
    place = places.get(disk_of(seat.name))
    return place is None or place.is_leaving or place.is_alive


def _is_given_up(seat: Seat, voters: Collection[Seat], place_of: Mapping[str, Place]) -> bool:
    """On one machine, three members of which one stays away become two.  One of two may go on alone by itself, but one
    of three may not, because the other two could return without it and be a majority."""
    is_one_machine = len({place_of[each.name].machine for each in voters}) == 1
    is_away = (seat.silent_for or 0) > MACHINE_WAIT and not place_of[seat.name].is_excused
    return is_away and is_one_machine and len(voters) == VOTERS

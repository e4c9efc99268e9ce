"""Chooses the cluster's default redundancy, as long as no person has chosen one.  Pure."""

from collections.abc import Sequence

from dfs.protocol.redundancy import (
    DEFAULT_COPIES,
    Policy,
    Scheme,
    capacity_for,
    crowding,
    is_weaker,
    machines_survived,
    policy_for,
    safe_scheme,
)


def next_scheme(
    policy: Policy | None,
    machines: Sequence[int],
    is_empty: bool,
    is_whole: bool,
    sites: Sequence[int] = (),
    affordable: Scheme | None = None,
) -> Scheme | None:
    """Return the default scheme to set now, or None for no change.  A new scheme never survives less than the present
    one.

    An empty cluster gets an erasure code if that survives as much as copies. Once files are stored, a code changes only
    when a person says so, and copies only rise to three. The same scheme is set again when its limit for a machine
    should change.

    :param machines: the number of disks in service on each.
    :param is_empty: nothing is stored yet.
    :param is_whole: no disk is missing.
    :param sites: the number of disks in service at each.
    :param affordable: see :func:`dfs.protocol.redundancy.affordable_scheme`.  None if all machines are large enough.
    """
    if not machines:
        return None
    copies = Scheme.copies(min(DEFAULT_COPIES, sum(machines)))

    def survives_less(one: Scheme, other: Scheme) -> bool:
        return is_weaker(one, other, machines) or (len(sites) > 1 and is_weaker(one, other, sites))

    safe = copies if survives_less(safe_scheme(machines), copies) else safe_scheme(machines)
    if affordable is not None and affordable != safe_scheme(machines):  # a small machine could not take its share
        safe = affordable
        copies = Scheme.copies(min(safe.written_copies, DEFAULT_COPIES))

    if policy is None:
        if is_empty:
            return safe
        return copies if is_whole else None

    scheme = policy.scheme
    if not policy.automatic:
        return None
    if scheme.is_coded and not is_whole:
        return None

    may_change_scheme = is_empty or not scheme.is_coded
    if may_change_scheme and survives_less(scheme, copies):
        better = safe if scheme.is_coded else copies
        if better != scheme:
            return None if survives_less(better, scheme) else better

    # The scheme stays.  It is set again if its limit for a machine must be raised, or can be lowered.
    if is_whole and is_too_strict(policy, machines):
        return scheme
    fits = crowding(scheme, machines) is not None
    can_spread_further = fits and policy_for(scheme, machines).per_machine < policy.per_machine
    return scheme if can_spread_further else None


def scheme_for_witness(policy: Policy | None, sizes: Sequence[Sequence[int]], used: int) -> Scheme | None:
    """Return a scheme in which the stored files survive the loss of a machine, if the present one does not and no
    person has chosen it.

    A witness is there to let dfs go on without either machine, which is of no use if the files cannot be read then.  So
    here a code changes although files are stored.  It stays if one machine is too small for its share of them.

    :param sizes: the bytes that each disk of each machine holds once it is full.
    :param used: the bytes of all stored copies and shards.
    """
    machines = [len(disks) for disks in sizes]
    if policy is None or not policy.automatic or len(machines) < 2 or machines_survived(policy.scheme, machines):
        return None
    safe = safe_scheme(machines)
    fits_apart = capacity_for(safe, sizes, safe.parity) > used / policy.scheme.overhead
    return safe if fits_apart and not is_weaker(safe, policy.scheme, machines) else None


def is_too_strict(policy: Policy, machines: Sequence[int]) -> bool:
    """Whether there are enough disks for the policy's scheme, but only if one machine holds more pieces than the policy
    allows.  That happens after a disk was retired.
    """
    return (crowding(policy.scheme, machines) or 0) > policy.per_machine

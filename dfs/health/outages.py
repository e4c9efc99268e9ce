"""Describes an outage of `dfs serve`, in which it serves nothing: the summary and the advice for each cause.  Pure.

The log, `dfs status`, the console and the notices all show this one problem.  :mod:`dfs.serve.outage` finds the cause.

A recovery may lose the latest changes.  So it is always the last step, and no step at all where waiting, free space or
an upgrade ends the outage.
"""

import shlex
from collections.abc import Callable, Iterable, Sequence

from dfs.health import commands
from dfs.health.advice import (
    HANDS_OFF,
    MOUNT_WRITABLE,
    RESTORED_THERE,
    bring_back,
    mend_start,
    regain_address,
    upgrade,
    wait,
)
from dfs.health.answer import Advice, Problem, Tone
from dfs.health.words import joined, listed, sentence_of, too_few_answer
from dfs.protocol.messages import OutageCause as Cause
from dfs.protocol.messages import ProblemKind, ServeOutage
from dfs.runtime.disk_names import METADATA

NOT_SERVED = "No file can be read or stored."
MAY_LOSE = "It deletes no file. The latest renames, deletes and changes of users or settings may be lost."

TRANSIENT_CAUSES = frozenset((Cause.FAILOVER, Cause.OPENING, Cause.REPLACING_TABLES))
"""The causes that end by themselves."""

SYMPTOMS = frozenset((Cause.MISSING_MEMBERS, Cause.NO_ELECTION))
"""The causes that are reported if no other cause is found.  A restart or an election looks the same for some
seconds."""

type Description = tuple[str, list[Advice]]
"""The summary and the steps."""


def rank(outage: ServeOutage) -> int:
    """The rank of an outage's cause.  A cause with a lower rank explains more."""
    return list(Cause).index(Cause(outage.cause))


def root_cause(outages: Iterable[ServeOutage]) -> ServeOutage | None:
    """Choose the outage that explains most among those that several machines report: the first with the lowest rank."""
    return min((outage for outage in outages if outage.cause in DESCRIBERS), key=rank, default=None)


def problem_of(outage: ServeOutage, disks: Sequence[str] = ()) -> Problem:
    """Turn an outage into a Problem.

    A cause that needs other steps than its symptom becomes the problem's subject, so it gets a notice of its own.

    :param disks: see Problem.
    """
    cause = Cause(outage.cause)
    summary, steps = DESCRIBERS[cause](outage)
    subject = "" if cause in TRANSIENT_CAUSES | SYMPTOMS else cause.value
    return Problem(ProblemKind.NO_LEADER, subject, Tone.MISSING, summary, NOT_SERVED, tuple(steps), tuple(disks))


# ---- the steps that causes share


def _notes(outage: ServeOutage) -> str:
    return joined(*map(sentence_of, outage.notes))


def _bring_back(outage: ServeOutage) -> list[Advice]:
    return [bring_back(outage.missing, _notes(outage))] if outage.missing else []


def _read_meanwhile(outage: ServeOutage) -> list[Advice]:
    if not outage.base:
        return []
    is_set_aside = not outage.base.endswith(f"/{METADATA}")  # the command finds only a member's folder by itself
    return [commands.read_only(outage.line, "To read the files meanwhile", outage.base if is_set_aside else "")]


def _last_resort(outage: ServeOutage, otherwise: str, reason: str = MAY_LOSE) -> list[Advice]:
    """The steps that end in a recovery: bring back what is missing, read the files meanwhile, and only then recover.

    :param otherwise: the purpose of the recovery if nothing is missing.
    """
    purpose = otherwise
    if outage.missing:
        is_one = len(outage.missing) == 1
        purpose = f"Only if {listed(outage.missing)} {'is' if is_one else 'are'} lost for good"
        reason = joined(reason, "A machine that is missing must stay switched off during the recovery.")
    return [*_bring_back(outage), *_read_meanwhile(outage), commands.recover(outage.line, purpose, reason)]


# ---- the causes


def _full_disks(outage: ServeOutage) -> Description:
    places = listed(outage.places)
    summary = f"{places} {'is' if len(outage.places) == 1 else 'are'} so full that dfs cannot write its metadata."
    reason = f"If there are none, enlarge the file system. dfs then goes on by itself. {HANDS_OFF}"
    return summary, [Advice(f"Remove files that other programs have stored on {places}.", reason)]


def _too_old(outage: ServeOutage) -> Description:
    machines = listed(outage.places)
    return f"dfs is too old on {machines}, so the other machines refuse to work with it.", [upgrade(machines)]


def _interrupted_recovery(outage: ServeOutage) -> Description:
    summary = f"A recovery on {listed(outage.places)} was interrupted."
    return summary, _last_resort(outage, "To finish the recovery")


def _old_state(outage: ServeOutage) -> Description:
    summary = (
        f"The disks hold an older state than dfs has last served on {outage.line.machine}. "
        "They were restored from a snapshot, or the disks with the newer state are missing."
    )
    reason = "Files and changes that are only in the newer state will be missing."
    steps = _last_resort(outage, "If you have restored the disks on purpose, or the newer state is lost", reason)
    if not outage.missing:
        steps.insert(0, Advice("If you still have the disks with the newer state, mount those instead."))
    return summary, steps


def _forked(outage: ServeOutage) -> Description:
    here = outage.line.machine
    other = listed(outage.places)
    summary = f"{here} and {other} were used separately, and {other} lacks changes that {here} has."
    steps = [Advice(f"To keep the files as {other} serves them, run `dfs status` there, which shows the command.")]
    if outage.base:
        reason = f"Files that only {other} has are added. Its renames, deletes, users and settings are lost."
        reason = joined(reason, RESTORED_THERE)
        steps += _read_meanwhile(outage)
        purpose = f"To keep the files as {here} has them instead"
        steps.append(commands.recover(outage.line, purpose, reason, outage.base))
    return summary, steps


def _parted(outage: ServeOutage) -> Description:
    summary = "Some disks were restored to an older state, so their metadata does not fit that of the other disks."
    return summary, _last_resort(outage, "To go on from the newest metadata")


def _damaged_tables(outage: ServeOutage) -> Description:
    summary = joined("Every copy of the metadata is damaged, and dfs cannot repair it by itself.", _notes(outage))
    restore = commands.recover(outage.line, "To restore the metadata from its backup", MAY_LOSE)
    if outage.missing:
        reason = "A sound copy or a backup of the metadata may be there."
        return summary, [bring_back(outage.missing, reason), restore]
    return summary, [restore]


def _metadata_left_out(outage: ServeOutage) -> Description:
    (path, *_) = outage.places
    flag = shlex.join(["--metadata", path])
    summary = f"`dfs serve` on {outage.line.machine} was started without `{flag}`, and needs the metadata there."
    recover = commands.recover(outage.line, f"Only if {path} is lost for good", MAY_LOSE)
    service = "" if outage.line.platform else f"For a service, type `sudo dfs serve --install {flag}`."
    return summary, [
        Advice(f"Start `dfs serve` again with `{flag}` added.", service),
        *_read_meanwhile(outage),
        recover,
    ]


def _failover(outage: ServeOutage) -> Description:
    summary = f"The metadata server on {listed(outage.missing)} does not answer."
    return summary, [wait("dfs will soon go on with the other metadata server", _notes(outage))]


def _no_address(outage: ServeOutage) -> Description:
    here = outage.line.machine
    address = listed(outage.places)
    summary = f"{here} does not have its address {address} now, and reaches too few metadata servers."
    steps = _last_resort(outage, "") if outage.missing else []  # a router or a container's host may hold the address
    return summary, [regain_address(here, address), *steps]


def _opening(outage: ServeOutage) -> Description:
    summary = f"The metadata on {listed(outage.places)} is still being opened."
    hangs = "If the disk is idle meanwhile, it may hang: look at `dmesg`, and check its cable."
    return summary, [wait("after an upgrade this can take minutes", hangs)]


def _replacing_tables(outage: ServeOutage) -> Description:
    return "The metadata is damaged, and dfs is repairing it.", [wait("this repair loses no change")]


def _after_failed_start(outage: ServeOutage) -> list[Advice]:
    """The steps for the case that the members' disks cannot be mended."""
    purpose = f"Only if {listed(outage.places)} cannot be mended"
    reason = MAY_LOSE
    away = []
    if outage.missing:
        purpose += f", and {listed(outage.missing)} cannot be brought back"
        reason = joined(reason, "A machine that is missing must stay switched off during the recovery.")
        away = [bring_back(outage.missing)]
    return [*away, *_read_meanwhile(outage), commands.recover(outage.line, purpose, reason)]


def _read_only_mounts(outage: ServeOutage) -> Description:
    verb = "is" if len(outage.places) == 1 else "are"
    summary = f"{listed(outage.places)} {verb} mounted read-only, so dfs cannot write its metadata."
    return summary, [MOUNT_WRITABLE, *_after_failed_start(outage)]


def _failed_start(outage: ServeOutage) -> Description:
    summary = f"The metadata server{'s' * (len(outage.places) > 1)} on {listed(outage.places)} cannot start."
    return summary, [mend_start(ProblemKind.FAILED_START, _notes(outage)), *_after_failed_start(outage)]


def _serve_ended(outage: ServeOutage) -> Description:
    summary = f"`dfs serve` on {outage.line.machine} has ended with an error."
    text = joined(_notes(outage), "Remove that cause, and start `dfs serve` again.")
    return summary, [Advice(text, "A service of `dfs serve --install` tries again by itself.")]


def _no_disk(outage: ServeOutage) -> Description:
    summary = f"`dfs serve` on {outage.line.machine} is waiting for a disk of the cluster at {listed(outage.places)}."
    return summary, [Advice("Mount the disks.", joined(_notes(outage), "dfs then starts by itself."))]


def _missing_members(outage: ServeOutage) -> Description:
    return too_few_answer(outage.answering, outage.members), _last_resort(outage, "To go on")


def _no_election(outage: ServeOutage) -> Description:
    summary = "All metadata servers answer, but they cannot work together."
    text = "Check the firewall between the machines, and the disks' free space."
    ports = "The metadata servers use TCP ports from 7001 up. If both are fine, read the log of each `dfs serve`."
    return summary, [Advice(text, joined(_notes(outage), ports))]


DESCRIBERS: dict[str, Callable[[ServeOutage], Description]] = {
    Cause.FULL_DISKS: _full_disks,
    Cause.TOO_OLD: _too_old,
    Cause.INTERRUPTED_RECOVERY: _interrupted_recovery,
    Cause.OLD_STATE: _old_state,
    Cause.FORKED: _forked,
    Cause.PARTED: _parted,
    Cause.DAMAGED_TABLES: _damaged_tables,
    Cause.METADATA_LEFT_OUT: _metadata_left_out,
    Cause.FAILOVER: _failover,
    Cause.NO_ADDRESS: _no_address,
    Cause.OPENING: _opening,
    Cause.REPLACING_TABLES: _replacing_tables,
    Cause.READ_ONLY_MOUNTS: _read_only_mounts,
    Cause.FAILED_START: _failed_start,
    Cause.SERVE_ENDED: _serve_ended,
    Cause.NO_DISK: _no_disk,
    Cause.MISSING_MEMBERS: _missing_members,
    Cause.NO_ELECTION: _no_election,
}

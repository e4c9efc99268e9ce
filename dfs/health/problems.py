"""Finds the problems of a cluster that need a person, from its facts and alarms.  Pure.

One event is one problem.  A dead disk also silences its metadata member, raises alarms and may leave healing without a
place; a machine takes all its disks, its members and its gateway with it.  So each finder below takes the alarms that
its problem explains, and only the alarms that are left become problems of their own.
"""

from collections.abc import Iterable, Iterator
from posixpath import dirname

from attrs import evolve

from dfs.disk.probe import DiskState
from dfs.health import advice
from dfs.health.answer import Advice, Capacity, Problem, Tone
from dfs.health.capacity import (
    full_beside_one,
    has_one_disk_left,
    has_one_roomy_disk,
    has_too_few_disks,
    is_full,
    limiting_disks,
    room_sentences,
)
from dfs.health.facts import OF_A_START, Facts
from dfs.health.layout import Disk, Member, Starter, host_of
from dfs.health.outages import NOT_SERVED, problem_of, root_cause
from dfs.health.survival import awaited, lost_files
from dfs.health.words import HOUR, count, joined, listed, rounded, sentence_of, too_few_answer, trash_warning
from dfs.protocol.messages import Alarm, Remedy, TrashCause
from dfs.protocol.messages import ProblemKind as Kind
from dfs.protocol.values import NodeState
from dfs.runtime.disk_names import is_metadata_disk, is_witness
from dfs.runtime.units import format_size

OF_A_MEMBER = (Kind.MEMBER, Kind.METADATA_DISK, Kind.METADATA_BEHIND, Kind.METADATA_DAMAGED)
OF_ONE_SERVER = (
    Kind.METADATA_DISK, Kind.METADATA_SPACE, Kind.METADATA_FOLDER, Kind.METADATA_BEHIND, Kind.METADATA_STORE,
    Kind.METADATA_DAMAGED, Kind.REPLACED_FOLDER, Kind.RETIRED_KEY, Kind.BROKEN_LINK, Kind.SLOW_LINK, Kind.MTU,
    Kind.SLOW_DISK,
)  # fmt: skip
"""The alarms after which an owner asks whether files are lost, and whose sentence cannot tell."""
OF_NO_DISK = (
    Kind.MIRROR,
    Kind.GATEWAY,
    Kind.PROVIDER,
    Kind.EVENTS_LATE,
    Kind.NOTIFY_FAILS,
    Kind.HEARTBEAT_FAILS,
    Kind.UNNAMED_KEY,
)
"""The alarms whose subject is no disk, even if a disk has the same name."""

FOR_CAUSE = {
    TrashCause.DISKS: "for lack of space on the disks",
    TrashCause.TABLES: "for lack of space for the metadata",
    TrashCause.SETTING: "because of a limit that was set",
}
CHECKING = "The files are being checked."
NO_LOSS = "No file is lost."


def problems(facts: Facts, capacity: Capacity, can_read: bool | None) -> tuple[Problem, ...]:
    """List the problems of a cluster, the worst first."""
    return tuple(_Finder(facts, capacity, can_read).all())


def _loss(facts: Facts, can_read: bool | None) -> str:
    """One sentence that says whether files are lost, and how many."""
    if awaited(facts):
        return "Some files cannot be read now."
    if can_read is not False:
        return NO_LOSS if can_read else CHECKING
    if (lost := lost_files(facts)) is None:
        return "Some files cannot be read."
    files = count(lost.present, "file") if lost.present else count(lost.past, "deleted or replaced file")
    return f"{files} cannot be read."


class _Finder:
    def __init__(self, facts: Facts, capacity: Capacity, can_read: bool | None) -> None:
        self._facts = facts
        self._layout = facts.layout
        self._capacity = capacity
        self._can_read = can_read
        self._alarms = {_identity(alarm): facts.layout.with_mount_points(alarm.sentence) for alarm in facts.alarms}
        self._silent = [member for member in facts.layout.members if not member.is_up]
        self._too_old = {alarm.subject for alarm in facts.alarms if alarm.kind == Kind.TOO_OLD}
        self._loss = _loss(facts, can_read)

    def all(self) -> list[Problem]:
        if problem := self._reported_outage():
            return [problem]
        too_old = [*self._refused_as_too_old()]
        if self._facts.leader is None:
            return [*too_old, self._no_leader(), *self._other_alarms()]
        if state := self._take("", Kind.READ_ONLY):  # nothing heals here, and the disks that were not named may be well
            effect = "Later changes are not shown, and nothing can be changed."
            why = "The disks that are served have too few copies or shards of these files."
            lacking = [evolve(each, effect=why, advice=(advice.NAME_MORE_DISKS,)) for each in self._unreadable()]
            return [Problem(Kind.READ_ONLY, "", Tone.DOUBT, state, effect, (advice.END_READ_ONLY,)), *lacking]

        hardware = [*too_old, *self._machines_and_disks(), *self._members(), *self._gateways()]
        hardware = [*self._lost_addresses(is_felt=bool(hardware)), *hardware]
        space = [*self._too_few_disks(), *self._full()]
        full_machine = [] if space else [*self._full_machine()]
        is_explained = bool(space or full_machine) or any(problem.disks for problem in hardware)
        found = [*self._unreadable(), *space, *hardware, *full_machine, *self._trash(), *self._stuck(is_explained)]
        found += [*(() if space else self._backup()), *self._other_alarms()]
        return sorted(found, key=lambda problem: problem.tone is not Tone.MISSING)

    def _take(self, subject: str, *kinds: Kind) -> str:
        """Remove these alarms from the unexplained ones, and return their messages, or "" if there are none."""
        return joined(*(sentence_of(self._alarms.pop((kind, subject), "")) for kind in kinds))

    def _take_failed_start(self, *servers: str) -> Advice | None:
        """Remove the alarms that these servers cannot start.  Returns the advice with their reasons, if there are
        any.
        """
        reasons = {kind: joined(*(self._take(name, kind) for name in servers)) for kind in OF_A_START}
        kind = next((kind for kind, reason in reasons.items() if reason), None)
        return None if kind is None else advice.mend_start(kind, joined(*reasons.values()))

    def _take_members(self, members: list[Member]) -> None:
        for member in members:
            self._take(member.name, *OF_A_MEMBER, *OF_A_START)
        self._silent = [member for member in self._silent if member not in members]

    def _is_too_old(self, server: Disk | Member) -> bool:
        return server.name in self._too_old

    def _where(self, servers: Iterable[Disk | Member]) -> str:
        """Name these servers for a message: by their machines under `dfs serve`, and else by their own names."""
        layout = self._layout
        names = (layout.machine_name(each.host) if layout.starter is Starter.SERVE else each.name for each in servers)
        return listed(list(dict.fromkeys(names)))

    def _refused_as_too_old(self) -> Iterator[Problem]:
        """The problem of servers that are refused as too old.  They run, so nobody is advised to replace or remove
        them.
        """
        layout = self._layout
        disks = list(filter(self._is_too_old, layout.disks))
        members = list(filter(self._is_too_old, layout.members))
        servers: list[Disk | Member] = [*disks, *members]
        if not servers:
            return
        self._take_members(members)
        for server in servers:
            self._take(server.name, Kind.TOO_OLD, Kind.DISK)
        where = self._where(servers)
        summary = f"dfs is too old on {where}, so the other servers refuse to work with it."
        effect = NOT_SERVED if self._facts.leader is None else self._loss
        todo = (advice.upgrade(where),)
        yield Problem(Kind.TOO_OLD, "", Tone.MISSING, summary, effect, todo, tuple(disk.name for disk in disks))

    # ---- the metadata

    def _reported_outage(self) -> Problem | None:
        """The outage whose cause `dfs serve` has found, if any.  It replaces its symptoms: silent members, and their
        alarms.
        """
        facts = self._facts
        outage = root_cause(facts.outages)
        if outage is None or facts.leader is not None or facts.followed is not None:
            return None
        return problem_of(outage, [member.disk for member in self._silent if member.disk])

    def _no_leader(self) -> Problem:
        """The problem that no leader answers.  The states of the disks are unknown then, so they are no problems of
        their own.
        """
        facts = self._facts
        layout = self._layout
        if leader := next((member for member in layout.members if member.name == facts.followed), None):
            summary = f"The metadata server {self._place(leader)} leads, but does not answer here."
            check = advice.reach_leader(self._why_silent(leader))
            return Problem(Kind.MEMBER, leader.name, Tone.DOUBT, summary, "", (check,))

        full = [member for member in layout.members if self._take(member.name, Kind.METADATA_SPACE)]
        for member in layout.members:
            self._take(member.name, Kind.NO_LEADER, *OF_A_MEMBER * (not member.is_up))
            self._take(member.disk, Kind.DISK)
        summary = "The metadata servers have not chosen a leader."
        voters = [member for member in layout.members if member.is_voter]
        if voters and 2 * sum(member.is_up for member in voters) <= len(voters):
            summary = too_few_answer(len(layout.members) - len(self._silent), len(layout.members))

        disks = tuple(member.disk for member in self._silent if member.disk)
        todo = [advice.free_members(full, layout)] if full else advice.regain_majority(layout)
        if too_old := list(filter(self._is_too_old, layout.members)):  # a recovery would leave them a second history
            todo = [advice.upgrade(self._where(too_old))]
        return Problem(Kind.NO_LEADER, "", Tone.MISSING, summary, NOT_SERVED, tuple(todo), disks)

    def _place(self, member: Member) -> str:
        return f"on {self._layout.member_name(member)}" if member.disk else f"{member.name} at {member.address}"

    def _why_silent(self, member: Member) -> str:
        return self._facts.silences.get(member.address, "")

    def _members(self) -> Iterator[Problem]:
        """The problems of silent members whose disk and machine seem to work.  Under `dfs serve` the disk is often
        failing.
        """
        disks = {disk.name for disk in self._layout.disks}
        for member in self._silent:
            if member.is_stopped:
                self._take(member.name, *OF_A_MEMBER)
                continue
            if is_witness(member.disk) and member.name not in self._facts.failed_starts:
                yield self._witness(member)
                continue
            is_disk_unknown = disks and member.disk and member.disk not in disks
            if is_disk_unknown and not is_metadata_disk(member.disk):
                self._take(member.name, *OF_A_MEMBER)
                summary = f"The metadata server of the former disk {member.disk} is being removed."
                yield Problem(
                    Kind.DISK, member.disk, Tone.DOUBT, summary, "", (advice.WAIT_FOR_HEALING,), (member.disk,)
                )
                continue
            message = self._take(member.name, *OF_A_MEMBER)
            if not message and self._holds_other_state(member):  # `dfs serve` has stopped it, and replaces it
                continue
            kind = Kind.DISK if member.disk else Kind.MEMBER
            subject = member.disk or member.name
            if mend := self._take_failed_start(member.name):
                summary = f"The metadata server {self._place(member)} cannot start."
            else:
                summary = f"The metadata server {self._place(member)} does not answer."
                message = message or sentence_of(self._why_silent(member))
            todo = (mend or advice.start_members([member], self._layout),)
            yield Problem(kind, subject, Tone.DOUBT, summary, message, todo, (member.disk,) if member.disk else ())

    def _witness(self, member: Member) -> Problem:
        self._take(member.name, *OF_A_MEMBER)
        self._take_gateways(member.host)
        summary = f"The witness {self._layout.machine_name(member.host)} does not answer."
        effect = "It stores no files. But without its vote, the loss of another machine may stop dfs."
        todo = advice.regain_witness(member, self._layout)
        return Problem(Kind.MEMBER, member.name, Tone.DOUBT, summary, effect, todo)

    def _take_gateways(self, host: str) -> None:
        for name in [name for kind, name in self._alarms if kind is Kind.GATEWAY and host_of(name) == host]:
            self._take(name, Kind.GATEWAY)

    def _holds_other_state(self, member: Member) -> bool:
        """Whether the member's disk holds the other branch of a fork."""
        evidence = (subject for kind, subject in self._alarms if kind is Kind.FORKED)
        return f"{member.host}:{member.path}" in map(dirname, evidence)

    # ---- disks and machines

    def _lost_addresses(self, is_felt: bool) -> Iterator[Problem]:
        """The problem of a machine that has lost its advertised address, which explains why the others are silent.

        :param is_felt: their silence is a problem, and not a planned stop.
        """
        for host in [subject for kind, subject in self._alarms if kind is Kind.LOST_ADDRESS]:
            self._take(host, Kind.LOST_ADDRESS)
            name = self._layout.machine_name(host)
            summary = f"{name} does not have its address {host} now, and reaches no other machine."
            if is_felt:
                effect = joined("The other machines and their disks may be well.", self._loss)
                todo = (advice.regain_address(name, host),)
                yield Problem(Kind.LOST_ADDRESS, host, Tone.MISSING, summary, effect, todo)

    def _machines_and_disks(self) -> Iterator[Problem]:
        layout = self._layout
        for host, all_disks in layout.machines.items():
            members = [member for member in layout.members if member.host == host]
            disks = [disk for disk in all_disks if not self._is_too_old(disk)]
            is_more_than_a_disk = layout.starter is Starter.SERVE or len(disks) + len(members) > 1
            has_lasted = bool(members) or any(disk.is_lost for disk in disks)
            is_down = layout.is_down(host) and disks == all_disks and not any(map(self._is_too_old, members))
            is_heard = any(disk.name in self._facts.failed_starts for disk in disks)  # by its `dfs serve`
            is_down = is_down and not is_heard
            if layout.is_in_maintenance(host) and not is_heard:
                self._take_members(members)
                self._take_gateways(host)
                yield from filter(None, (self._disk(disk) for disk in disks if disk.is_lost))
            elif len(layout.machines) > 1 and is_more_than_a_disk and has_lasted and is_down:
                yield self._machine(host, disks, members)
            else:
                yield from filter(None, map(self._disk, disks))

    def _machine(self, host: str, disks: list[Disk], members: list[Member]) -> Problem:
        self._take_members(members)
        for disk in disks:
            self._take(disk.name, Kind.DISK)
            self._take(f"{host}:{disk.path}", Kind.UNUSED_FOLDER)
        self._take_gateways(host)
        names = tuple(disk.name for disk in disks)
        if self._take(host, Kind.SPLIT_BRAIN):
            summary = f"The machine {self._layout.machine_name(host)} runs a separate copy of this cluster."
            todo = tuple(advice.for_alarm(Kind.SPLIT_BRAIN, host, self._layout, self._facts.leader))
            effect = joined("Its clients see other files.", self._loss)
            return Problem(Kind.SPLIT_BRAIN, host, Tone.MISSING, summary, effect, todo, names)
        summary = f"The machine {self._layout.machine_name(host)} does not answer."
        todo = (advice.start_machine(host, self._layout), *advice.forget(disks, self._facts))
        return Problem(Kind.MACHINE, host, Tone.MISSING, summary, self._loss, todo, names)

    def _disk(self, disk: Disk) -> Problem | None:
        layout = self._layout
        members = [member for member in self._layout.members if member.disk == disk.name]
        if disk.name in self._facts.failed_starts and disk.condition is DiskState.SOUND:
            return self._unserved(disk, members)
        is_dispensable = layout.starter is Starter.SERVE and disk.is_down and disk not in awaited(self._facts)
        name = layout.disk_name(disk)
        is_replaced = (disk.is_lost or is_dispensable) and layout.successor(disk) is not None
        why_unused = "" if is_replaced else self._take(f"{disk.host}:{disk.path}", Kind.UNUSED_FOLDER)
        is_gone = disk.is_down and (bool(why_unused) or any(not member.is_up for member in members))

        is_out_of_service = disk.is_lost or is_gone or disk.condition is DiskState.READ_ONLY
        if not is_out_of_service:
            trouble = self._take(disk.name, Kind.DISK)
            if not trouble:
                return None
            summary = f"{name} is in trouble."
            return Problem(Kind.DISK, disk.name, Tone.DOUBT, summary, trouble, (advice.CHECK_DISK,), (disk.name,))

        refusal = self._take(disk.name, *OF_A_START)
        self._take_members(members)
        if is_replaced and layout.starter is not Starter.SERVE:
            return None  # the alarm about its folder tells of it
        self._take(disk.name, Kind.DISK, Kind.SLOW_DISK)

        summary = f"{name} {'is missing' if layout.starter is Starter.SERVE else f'at {disk.address} is dead'}."
        if disk.condition is not DiskState.SOUND:
            summary = f"{name} {'has failed' if disk.condition is DiskState.FAILED else 'takes no more writes'}."
        mend = advice.mend_disk(disk, layout, self._can_read is not True, why_unused)
        mend = evolve(mend, reason=joined(mend.reason, refusal))
        todo = (mend, *advice.take_out(disk, layout), *advice.forget([disk], self._facts))

        if is_replaced:
            healing = self._facts.healing
            obstacle = healing.obstacle if healing is not None and healing.aside else None
            is_stuck = obstacle is not None
            filling = ", but some of its data fits on no disk" if is_stuck else ", and the new disk is being filled"
            summary = f"{name} was replaced{' by an empty disk' if self._can_read is False else filling}."
            todo = (advice.after_replacement(layout, self._can_read, obstacle),)
        return Problem(Kind.DISK, disk.name, Tone.MISSING, summary, self._loss, todo, (disk.name,))

    def _unserved(self, disk: Disk, members: list[Member]) -> Problem:
        """The problem of a disk that is mounted, and whose chunk server cannot start."""
        failing = [member for member in members if member.name in self._facts.failed_starts]
        mend = self._take_failed_start(disk.name, *(member.name for member in failing))
        assert mend is not None
        self._take_members(failing)
        self._take(disk.name, Kind.DISK)
        summary = f"The chunk server on {self._layout.disk_name(disk)} cannot start."
        todo = (mend, *advice.forget([disk], self._facts))
        return Problem(Kind.DISK, disk.name, Tone.MISSING, summary, self._loss, todo, (disk.name,))

    def _gateways(self) -> Iterator[Problem]:
        """The problems of gateways that cannot start.  They replace the alarm that the gateway is silent."""
        for name in sorted(self._facts.failed_starts):
            if host_of(name) and (mend := self._take_failed_start(name)):  # only a gateway is named by its address
                self._take(name, Kind.GATEWAY)
                summary = f"S3 and the console are not served at {name}."
                yield Problem(Kind.GATEWAY, name, Tone.MISSING, summary, "", (mend,))

    # ---- the files

    def _unreadable(self) -> Iterator[Problem]:
        if self._can_read is False:
            layout = self._layout
            lost = [disk for disk in layout.disks if disk.is_lost]
            files = lost_files(self._facts)
            their = "its" if files and (files.present or files.past) == 1 else "their"
            others = f"The missing ones may be on {layout.phrase(lost)}." if lost else ""  # or they were corrupt
            effect = others and f"Too few of {their} copies or shards are left. {others}"
            census = self._facts.census
            groups = census.groups if census and not census.age_ms else ()
            if size := sum(group.bytes for group in groups if group.left < group.scheme.data):
                effect = joined(effect, f"That affects {format_size(size)}, counting deleted files and older versions.")
            if files and not files.present:
                effect = joined("No present file is affected.", effect)
            mirrors = () if files and not files.present else self._facts.mirrors
            todo = (advice.FIND_UNREADABLE, *advice.restore_lost(mirrors), advice.DROP_UNREADABLE)
            yield Problem(Kind.UNREADABLE, "", Tone.MISSING, self._loss, effect, todo)

    def _stuck(self, is_explained: bool) -> Iterator[Problem]:
        """The problem that healing or a conversion cannot go on, if so.

        :param is_explained: another problem is the reason, and ends this one with it.
        """
        healing = self._facts.healing
        coding = self._facts.coding
        layout = self._layout
        singles = self._take("", Kind.HEALING)
        is_awaited = any(disk.repair_in is not None for disk in layout.disks)
        if is_explained or is_awaited or any(map(layout.is_in_maintenance, layout.machines)):  # its return may end it
            return
        is_silent = any(disk.is_down and not disk.is_lost for disk in layout.disks)  # it may be all that is in the way
        if healing is not None and (healing.aside or singles) and self._can_read is not False:
            summary = f"Some files lack a copy or a shard, and no {layout.noun} can take it."
            effect = "Some would not survive another loss." if healing.single else ""
            todo = (advice.place_pieces(layout, healing.obstacle),)
            yield Problem(Kind.HEALING, "", Tone.MISSING, summary, effect, todo)
        elif coding is not None and coding.exposed_bytes and coding.obstacle and not is_silent:
            summary = f"{format_size(coding.exposed_bytes)} of files are less safe than is set for their bucket."
            why = sentence_of(coding.obstacle)
            yield Problem(Kind.CONVERSION, "", Tone.DOUBT, summary, why, (advice.SEE_CONVERSION,))

    # ---- space

    def _too_few_disks(self) -> Iterator[Problem]:
        facts = self._facts
        layout = self._layout
        if has_too_few_disks(facts):
            working = sum(disk.is_working for disk in layout.disks)
            effect = f"An upload needs {count(facts.write_quorum, f'working {layout.noun}')}, and dfs has {working}."
            todo = (advice.regain_quorum(layout), *advice.go_on_with_one_disk(layout))
            yield Problem(Kind.TOO_FEW_DISKS, "", Tone.MISSING, "Uploads are refused.", effect, todo)
        elif has_one_disk_left(facts) and not is_full(facts):
            effect = f"Only one {layout.noun} is left. If it fails too, these files are lost."
            todo = (advice.regain_quorum(layout),)
            yield Problem(Kind.TOO_FEW_DISKS, "", Tone.MISSING, "New files get only one copy.", effect, todo)
        elif (full := full_beside_one(facts)) and not is_full(facts):
            effect = layout.sentence(full, "is full", "are full")
            effect += f" If the last {layout.noun} with free space fails, these files are lost."
            todo = (advice.add_disk(layout, reason="dfs then makes the missing copies."),)
            yield Problem(Kind.TOO_FEW_DISKS, "", Tone.MISSING, "New files get only one copy.", effect, todo)

    def _full(self) -> Iterator[Problem]:
        """The problem of full or nearly full disks.  Both are one problem, so that getting worse does not look like its
        end.
        """
        layout = self._layout
        capacity = self._capacity
        refuses = is_full(self._facts)
        if not (refuses or capacity.is_nearly_full):
            return

        short = [member for member in layout.members if self._take(member.name, Kind.METADATA_SPACE)]
        working = [disk for disk in layout.disks if disk.is_working]
        full = [disk for disk in working if disk.is_nearly_full or not disk.free]

        state = "full" if refuses or not any(disk.free for disk in full) else "nearly full"
        summary = layout.sentence(full, f"is {state}", f"are {state}")
        if len(full) in (0, len(working)) and len(working) != 1:
            summary = f"The disks are {state}."

        effect = f"There is free space for about {format_size(capacity.fits)} more"
        effect += "." if capacity.full_in is None else f", which lasts about {rounded(capacity.full_in)}."
        if not capacity.fits:
            effect = "Uploads are refused." if refuses else "New files may get fewer copies than they should."
        if capacity.machine_safe is not None or not capacity.fits:
            effect = joined(effect, room_sentences(capacity))

        todo = advice.make_free_space(self._facts)
        if capacity.fits < capacity.fits_in_all:
            todo = (*todo, *advice.use_small_machines(layout, capacity))
        if refuses and has_one_roomy_disk(self._facts):
            effect = f"Uploads are refused, because only one {layout.noun} has free space."
            todo = (*todo, advice.ACCEPT_ONE_COPY)
        if short and self._facts.space and self._facts.space.remedy is Remedy.FREE_MEMBER:
            summary = summary if full else "The disks that hold the metadata are full."
            effect = "Uploads are refused."
            todo = (advice.free_members(short, layout),)
        if self._take("", Kind.METADATA_READ_ONLY):
            effect = "Files can be read. Uploads, deletes and all other changes are refused."

        names = tuple(disk.name for disk in full)
        yield Problem(Kind.FULL, "", Tone.MISSING if refuses else Tone.DOUBT, summary, effect, todo, names)

    def _full_machine(self) -> Iterator[Problem]:
        """The problem that new files fit, but no longer survive the loss of a machine."""
        layout = self._layout
        if not (full := limiting_disks(self._facts, self._capacity)):
            return
        host = full[0].host
        summary = layout.sentence(full, "is full", "are full")
        fits = format_size(self._capacity.fits_in_all)
        effect = f"New files would not survive the loss of a machine. About {fits} more fit on the other disks."
        add = advice.add_disk(layout, f"Add a disk to {layout.machine_name(host)}.", "dfs then spreads the files.")
        scheme = advice.scheme_without(full, layout)
        todo = (add, *scheme, *advice.use_small_machines(layout, self._capacity))
        yield Problem(Kind.FULL, host, Tone.DOUBT, summary, effect, todo, tuple(disk.name for disk in full))

    def _trash(self) -> Iterator[Problem]:
        """The problem that the trash erases files early.  Disks that only threaten to cause that are the problem
        FULL."""
        if (trash := self._facts.trash) is None:
            return
        ended = f"It has erased {count(trash.cut.files, 'file')} too soon." if trash.cut else ""
        if trash.threat is not None and (trash.cut or trash.threat is not TrashCause.DISKS):
            cause = trash.threat
            summary = "The trash erases files early"
            effect = joined(ended, sentence_of(trash_warning(trash)))
        elif trash.cut:
            cause = trash.cut.cause
            summary = "The trash could not keep its files"
            effect = ended
        else:
            return
        todo = advice.keep_trash(self._facts, cause)
        yield Problem(Kind.TRASH, "", Tone.DOUBT, f"{summary}, {FOR_CAUSE[cause]}.", effect, todo)

    # ---- the rest

    def _backup(self) -> Iterator[Problem]:
        """The problem of an overdue metadata backup.

        Only `dfs serve` makes backups by itself.  The time of one that is making progress does not count.
        """
        backups = self._facts.backups
        if backups is None or backups.due_ms < 1000 * HOUR or self._layout.starter is not Starter.SERVE:
            return

        age = "" if backups.age_ms is None else f"The newest backup is {rounded(backups.age_ms / 1000)} old."
        effect = joined(age, "If all metadata servers fail, newer renames, users and settings may be lost.")
        if backups.is_due:
            summary = "The backup of the metadata is overdue."
            todo = advice.BACK_UP
        else:
            summary = "A change of users or of redundancy is in no backup of the metadata yet."
            todo = advice.BACK_UP_EARLY
        yield Problem(Kind.METADATA_BACKUP, "", Tone.DOUBT, summary, effect, (todo,))

    def _other_alarms(self) -> Iterator[Problem]:
        layout = self._layout
        disks = {disk.name: disk for disk in layout.disks if disk.state is not NodeState.DEAD}
        disks |= {member.name: disks[member.disk] for member in layout.members if member.disk in disks}
        is_forked = any(kind is Kind.FORKED for kind, _ in self._alarms)
        for (kind, subject), message in self._alarms.items():
            if is_forked and kind in (Kind.UNKNOWN_REPLICAS, Kind.METADATA_DIFFERS):  # the other branch explains them
                continue

            names_no_disk = kind in OF_NO_DISK
            disk = None if names_no_disk else disks.get(subject)
            where = ""
            if disk and layout.starter is Starter.SERVE and layout.disk_name(disk) not in message:
                where = f"That is {layout.disk_name(disk)}."
            if kind in OF_ONE_SERVER and self._loss == NO_LOSS:
                where = joined(where, NO_LOSS)

            todo = tuple(advice.for_alarm(kind, subject, layout, self._facts.leader))
            if kind is Kind.MIRROR:
                todo = (*advice.repair_copy(each for each in self._facts.mirrors if each.name == subject), *todo)
            if kind is Kind.FORKED:  # a headline, and what each branch has
                message, _, branches = message.partition(": ")
                branches = branches.replace(subject, layout.folder_name(subject))
                where = joined(branches and f"{branches}.", where)
                subject = ""  # so it stays the same problem when better evidence is found
            yield Problem(kind, subject, Tone.DOUBT, sentence_of(message), where, todo, (disk.name,) if disk else ())


def _identity(alarm: Alarm) -> tuple[Kind, str]:
    """The kind and subject that identify an alarm.  A kind that only a newer server knows becomes OTHER."""
    try:
        return Kind(alarm.kind), alarm.subject
    except ValueError:
        return Kind.OTHER, f"{alarm.kind} {alarm.subject}"

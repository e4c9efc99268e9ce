"""The reconciler's part in `dfs serve --metadata`: a disk, usually an SSD, that has a member and no chunk server.

The list of chunk servers does not have such a disk.  Its own machine knows how it stands.  The others learn of it from
the name of its member, and take it to stand as that machine's data disks do.

The folder of `--witness` is such a disk on a machine without data disks.  The others take it to stand as its member
does.  It gets a member by the ordinary rule that spreads the members over the machines (doc/adr/unequal-machines.md).
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping

from attrs import evolve

from dfs.disk.watermarks import Fullness, watermarks_of
from dfs.health.capacity import tables_length
from dfs.protocol.messages import Members
from dfs.runtime.address import parse_address
from dfs.runtime.disk_names import disk_of, is_metadata_disk, is_witness, machine_of
from dfs.runtime.units import format_size
from dfs.serve.disk import Disk
from dfs.serve.machine import Machine
from dfs.serve.members import DiskView

# A disk gets its second member after ADD_PAUSE times DFS_DEAD_AFTER.  Each further pause is ADD_GROWTH times as long,
# up to a month.  Each member is sent the tables, so a disk that fails again and again must not get one each time.
ADD_PAUSE = 4
ADD_GROWTH = 3
MAX_ADDS = 10

LEAD_PAUSE = 5
"""Times DFS_DEAD_AFTER between two requests to lead.  A member that keeps losing the lead causes few elections so."""


def _beside(host: str, disks: Collection[DiskView]) -> DiskView:
    """Derive the state of a metadata disk from the data disks of its machine.  It leaves with the last of them."""
    return DiskView(
        host,
        is_alive=any(disk.is_alive for disk in disks),
        is_leaving=all(disk.is_leaving for disk in disks),
        is_excused=bool(disks) and all(disk.is_excused for disk in disks),
        is_for_metadata=True,
        site=next((disk.site for disk in disks), ""),
    )


def why_no_vote(machines: int) -> str:
    """Return why a witness must not get a member yet, as the end of a message that begins with its folder; or "".

    :param machines: how many store files.  Beside only one, a witness would be one more thing that can stop it.
    """
    return "gets no vote until a second machine stores files" if machines < 2 else ""


class MetadataDisks:
    """Tracks the disks of --metadata for the reconciler: their state, their free space, and how often they got a
    member.

    :ivar unfit: by path, why a disk gets no member, as the end of a message that begins with the path.
    """

    def __init__(
        self, machine: Machine, seconds: Callable[[], float], dead_after: float, log: Callable[[str], None]
    ) -> None:
        self.unfit: dict[str, str] = {}
        self._machine = machine
        self._seconds = seconds
        self._dead_after = dead_after
        self._log = log
        self._adds: Counter[str] = Counter()  # by disk, since the start
        self._add_after: dict[str, float] = {}
        self._lead_after = 0.0

    def _own(self) -> dict[str, Disk]:
        return {record.name: disk for disk, record in self._machine.in_use() if not record.has_chunks}

    def views(self, disks: Mapping[str, DiskView], members: Members, sites: Mapping[str, str]) -> dict[str, DiskView]:
        """The metadata disks that have a member, or may get one from this machine.

        :param disks: the data disks of the cluster.
        :param sites: those of the witnesses, by member.
        """
        machine = self._machine
        found = {}
        for member in members.members:
            if is_metadata_disk(name := disk_of(member.name)):
                host = parse_address(machine.config.members.get(member.name, member.address)).host
                beside = [view for view in disks.values() if view.machine == host]
                beside = beside or [view for other, view in disks.items() if machine_of(other) == machine_of(name)]
                witness = DiskView(host, member.alive, site=sites.get(member.name, ""))
                found[name] = witness if is_witness(name) else _beside(host, beside)

        # Of its own metadata disks this machine knows more: first those that are absent, then those in use.
        here = _beside(machine.host, [view for view in disks.values() if view.machine == machine.host])
        if any(map(is_witness, machine.config.disks)):
            here = DiskView(machine.host, site=machine.options.site)
        for name, known in machine.absent().items():
            if name in found:
                is_given_up = known.is_replaced or not machine.is_named(known.path)
                found[name] = evolve(here, is_alive=False, is_leaving=here.is_leaving or is_given_up)
        for name, disk in self._own().items():
            if name in found or self._may_add(name, disk):
                space = disk.contents.space if disk.contents else None
                fullness = watermarks_of(space.total).fullness(space.writable) if space else Fullness.ROOMY
                found[name] = evolve(here, is_alive=disk.is_present and not disk.problem, fullness=fullness)
        return found

    def _may_add(self, name: str, disk: Disk) -> bool:
        is_begun = disk.record is not None and bool(disk.record.member)
        return is_begun or (disk.path not in self.unfit and self._seconds() >= self._add_after.get(name, 0.0))

    def note_new_member(self, name: str) -> None:
        """Note that a member was made on this disk, and lengthen the pause before it may get another."""
        pause = ADD_PAUSE * self._dead_after * ADD_GROWTH ** min(self._adds[name], MAX_ADDS - 1)
        self._add_after[name] = self._seconds() + pause
        self._adds[name] += 1

    def check(self, files: int, pieces: int, no_vote: str) -> None:
        """Update :attr:`unfit`.  A disk that lacks the space for the tables is unfit, because a member would fill it,
        and it may be the system's.

        :param no_vote: see :func:`why_no_vote`.
        """
        former = self.unfit
        self.unfit = {}
        tables = tables_length(files, pieces)
        for name, disk in self._own().items():
            space = disk.contents.space if disk.contents and not disk.contents.has_metadata else None
            if not space:
                continue
            needed = tables + watermarks_of(space.total, tables).uploads
            if space.writable < needed:
                self.unfit[disk.path] = f"gets no metadata, because that needs {format_size(needed)} free there"
            elif no_vote and is_witness(name):
                self.unfit[disk.path] = no_vote
            if disk.path in self.unfit and disk.path not in former:
                self._log(f"{disk.path} {self.unfit[disk.path]}")

    @property
    def may_ask_to_lead(self) -> bool:
        return self._seconds() >= self._lead_after

    def note_request_to_lead(self) -> None:
        self._lead_after = self._seconds() + LEAD_PAUSE * self._dead_after

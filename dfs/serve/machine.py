"""This machine's disks as a whole: which folders are in use, their shared config, and how disks come and go."""

import os
import re
import shlex
import socket
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import lru_cache
from itertools import cycle
from typing import Any

from attrs import evolve, frozen
from twisted.internet.defer import Deferred

from dfs.client.logins import ADMIN_FILE, path_of
from dfs.client.outage_file import NO_CLUSTER
from dfs.disk.keys import WARNING, DiskKeys
from dfs.erasing import rule
from dfs.erasing.proofs import DiskKey
from dfs.erasing.rule import Verdict
from dfs.kv.engines import AUTO
from dfs.protocol.limits import MAX_META_MEMBERS
from dfs.protocol.lineage import Lineage
from dfs.protocol.messages import ServeOutage
from dfs.protocol.security import sealing
from dfs.protocol.security.keys import key_file_text, new_cluster_key
from dfs.protocol.security.logins import Login, admin_login
from dfs.protocol.security.ring import Ring
from dfs.runtime import own_hosts
from dfs.runtime.address import NO_PORT, Address, parse_address
from dfs.runtime.concurrency import pause
from dfs.runtime.disk_names import disk_of, is_metadata_disk, is_witness, machine_of, metadata_disk_name
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import Runtime
from dfs.runtime.owners import key_on_disk, open_key, share_a_disk
from dfs.serve import namesakes, network, unsafe_folders
from dfs.serve.admission import Surroundings, objection, replaced_by
from dfs.serve.branches import Branch
from dfs.serve.clones import Clone, goes_before
from dfs.serve.contents import FolderContents, read_folder
from dfs.serve.disk import HANGS_AFTER, IN_USE, Disk
from dfs.serve.folder_trouble import EMPTY_MOUNT_POINT, NO_DISK_THERE, Cause, Trouble
from dfs.serve.last_served import LastServed
from dfs.serve.record import KEY_FILES, UNKNOWN_EPOCH, DiskRecord, KnownDisk, MachineConfig
from dfs.serve.system import ISystem, RealSystem

POLL_INTERVAL = 0.02
SLOW_DISK_TIMEOUT = 3.0
"""Seconds that a start waits for a slow disk once another one has answered. It is taken up when it does answer."""

LOCK_TIMEOUT = 3.5
"""Seconds that a start waits for a locked disk. The supervisor of a `dfs serve` that has just ended may still run."""

RELEASE_AFTER = 45.0
"""Seconds for which the servers of a failed disk keep running, so that they can report what happened."""

MAX_NAME = 16
SKIPPED_NUMBERS = range(10, 900)
"""How many numbers the first new disk skips after a recovery, because another history may give the next ones too."""

SSD_NUMBERS = range(1000, 10_000)
"""That of a metadata disk is drawn, because no list has the numbers of the former ones."""


@frozen
class ServeOptions:
    """The options of `dfs serve`.  An empty ``address`` or ``name`` is determined automatically.

    :ivar address: the IP address on which the servers listen.
    :ivar advertise: the address or name under which others reach them, if that is not ``address``.
    :ivar site: the rack of the chunk servers, or "".
    :ivar hints: addresses of members on other machines, for when those have moved.
    :ivar disk_keys: new disks are encrypted with these, and the cluster's key is sealed on all disks.
    :ivar is_encrypted_below: the owner vouches that the disks are encrypted below the file system.
    :ivar store: the engine of the tables of a member that is restored.
    :ivar metadata: the folder of a metadata disk, or "".  It is not among the ``paths``.
    :ivar is_witness: that folder is the one of --witness, and there are no ``paths``.
    :ivar peers: the hosts of all machines, this one too; see :mod:`dfs.serve.peers`.
    :ivar base: the real path of --from, or "".
    :ivar index_memory: see :mod:`dfs.serve.index_memory`.
    """

    paths: tuple[str, ...]
    address: str = ""
    name: str = ""
    any_folder: bool = False
    hints: tuple[str, ...] = ()
    disk_keys: DiskKeys | None = None
    store: str = AUTO
    metadata: str = ""
    is_witness: bool = False
    peers: tuple[str, ...] = ()
    base: str = ""
    index_memory: int | None = None
    advertise: str = ""
    site: str = ""
    is_encrypted_below: bool = False

    @property
    def folders(self) -> tuple[str, ...]:
        return (*self.paths, self.metadata) if self.metadata else self.paths


def host_name() -> str:
    """Return the host name, cut and cleaned so that it can be part of a disk's name.  It keeps a number at its end, by
    which pods differ.
    """
    name = re.sub(r"[^a-z0-9-]", "", socket.gethostname().lower().partition(".")[0])
    found = re.search(r"-\d{1,3}$", name)
    number = found[0] if found else ""
    return (name.removesuffix(number)[: MAX_NAME - len(number)] + number).strip("-") or "disk"


@lru_cache(8)
def _cluster_of(key: bytes) -> str:
    """Return the cluster's id in hex.  It is cached, since every poll asks and a first key gives it only by a MAC."""
    return Ring.decode(key).cluster.hex()


@lru_cache(8)
def _secrets(
    key: bytes, meta: tuple[str, ...], keys: DiskKeys | None, entropy: Callable[[int], bytes]
) -> Mapping[str, bytes]:
    if keys is not None:
        return {**dict.fromkeys(KEY_FILES, sealing.seal(key, keys, entropy)), ADMIN_FILE: b""}
    login = f"{evolve(admin_login(key), meta=meta).line()}\n".encode()
    return {**dict.fromkeys(KEY_FILES, key_file_text(key)), ADMIN_FILE: login}


def _are_clones(one: Disk, other: Disk) -> bool:
    first, second = (disk.record or (disk.contents and disk.contents.record) for disk in (one, other))
    if one is other or not first or not second or first.is_retired or second.is_retired:
        return False
    return (first.cluster, first.name) == (second.cluster, second.name)


class Machine:
    """The named folders of one `dfs serve`, and the config and the cluster key that its disks share.

    :ivar key: the newest cluster key of any disk.
    :ivar host: the address or name under which others reach this machine.
    :ivar lost_address: the host of --address or --advertise that this machine lacked at the last check, or "".
    :ivar branch_changes: counts how often its servers have had to forget the members that they knew.
    :ivar followed: the branch in the config as its leader reported it, if this process has gone over to that leader.
    :ivar avoided: the addresses at which members of a foreign branch answer.  Its servers are not given them.
    :ivar chosen: the real path of the latest --from, or "".  Its disk goes before a clone.
    :ivar peer_members: the addresses that the peers have just given for their members, by name.
    :ivar has_foreign_peer: a peer has just said that it belongs to another cluster; None until they are asked.
    :param log: gets a message when the state of a disk changes.
    """

    def __init__(
        self, options: ServeOptions, runtime: Runtime, log: Callable[[str], None], system: ISystem | None = None
    ) -> None:
        self.options = options
        self._system = system or RealSystem()
        self._runtime = runtime
        self._log = log

        keys = options.disk_keys
        self.disks = [
            Disk(path, self._system, runtime, lambda: _secrets(self.key, self.addresses, keys, runtime.entropy), keys)
            for path in options.folders
        ]
        self.key = b""
        self.name = options.name or host_name()
        self.host = options.advertise or options.address or network.LOOPBACK
        runtime.own_hosts.update(own_hosts.of_flags(options.advertise, options.address))
        self.lost_address = ""
        self._looked_up: list[str] = []
        self.config = MachineConfig()
        self.last_served = LastServed(self._system, runtime)
        self.chosen = options.base

        self.branch_changes = 0
        self.followed: Branch | None = None
        self.avoided: frozenset[str] = frozenset()
        self._former_members: list[str] = []
        self.peer_members: Mapping[str, str] = {}
        self.has_foreign_peer: bool | None = None if options.peers else False

        self._logged: dict[str, Trouble | None] = {}  # by path
        self._damaged: dict[str, tuple[str, ...]] = {}  # what was logged of each path
        self._retired: set[str] = set()  # the paths whose latest disk was retired
        self._published: ServeOutage | None = None
        self._mount_points = self._system.mount_points()
        self._roots = self._system.mount_roots()
        self.volumes = self._system.volumes()

    # ---- what is known

    @property
    def interface(self) -> str:
        """The IP address on which the servers listen."""
        return self.options.address or network.interface_for(self.host)

    @property
    def cluster(self) -> str:
        return _cluster_of(self.key)

    @property
    def addresses(self) -> tuple[str, ...]:
        """The addresses at which this machine's clients and servers look for the metadata members, hints included.

        A member on its own disks counts only if the config lists it.  Removed members that return with restored disks
        may elect a leader of their own, which has an older state.
        """
        return tuple(dict.fromkeys(map(self.unless_avoided, self._listed_addresses())))

    @property
    def known_addresses(self) -> tuple[str, ...]:
        """The addresses at which this machine searches for members of any branch.  They include the avoided ones."""
        return (*self._listed_addresses(), *self.own_members.values())

    @property
    def own_members(self) -> dict[str, str]:
        """The addresses of our branch's members on this machine's disks, by name.  The config may lack some of them."""
        own = (record for _, record in self.in_use() if self.has_current_member(record))
        return {record.member: str(Address(self.host, record.member_port)) for record in own}

    def _listed_addresses(self) -> tuple[str, ...]:
        return (*self.config.members.values(), *self.options.hints, *self.peer_members.values())

    @property
    def branch_members(self) -> dict[str, str]:
        """The addresses of the members in the config, by name.  Hints are left out: they may lead to another branch."""
        return {name: self.unless_avoided(address) for name, address in self.config.members.items()}

    @property
    def branch_addresses(self) -> tuple[str, ...]:
        return tuple(self.branch_members.values())

    def unless_avoided(self, address: str) -> str:
        """Return the address unchanged, unless a foreign member answers there.  Then return one on the same host at
        which nobody answers.
        """
        return str(Address(parse_address(address).host, NO_PORT)) if address in self.avoided else address

    @property
    def shown_host(self) -> str:
        """This machine's host as it is written in an address, with brackets for IPv6."""
        return str(Address(self.host, 0)).rpartition(":")[0]

    @property
    def highest_epoch(self) -> int:
        """The highest epoch of all branches that this machine knows of."""
        records = [record for _, record in self.in_use()]
        epochs = [max(each.member_epoch, each.recovery.epoch if each.recovery else 0) for each in records]
        return max(self.config.epoch, self.last_served.epoch or 0, *epochs)

    def is_on_our_branch(self, record: DiskRecord) -> bool:
        """Whether the disk's member is of the branch that this machine follows.  That of another one must not run."""
        is_listed = record.member_epoch == UNKNOWN_EPOCH and record.member in self.config.members
        return bool(record.member) and (record.member_epoch == self.config.epoch or is_listed)

    def has_current_member(self, record: DiskRecord) -> bool:
        return self.is_on_our_branch(record) and record.recovery is None

    @property
    def login(self) -> Login:
        return evolve(admin_login(self.key), meta=self.addresses)

    def in_use(self) -> list[tuple[Disk, DiskRecord]]:
        return [(disk, disk.record) for disk in self.disks if disk.record is not None and not disk.record.is_retired]

    def absent(self) -> dict[str, KnownDisk]:
        """The disks that this machine had and that are not in use now."""
        here = {disk.record.name for disk in self.disks if disk.record is not None}
        return {name: known for name, known in self.config.disks.items() if name not in here}

    def is_unplugged(self, disk: Disk) -> bool:
        """Whether its disk was retired and has been taken away."""
        trouble = self.trouble(disk) if disk.path in self._retired else None
        return trouble is not None and trouble.cause in NO_DISK_THERE

    def is_named(self, path: str) -> bool:
        """Whether this real path is one of the folders on the command line."""
        return any(path in (disk.path, disk.contents and disk.contents.path) for disk in self.disks)

    def left_out(self) -> list[str]:
        """The paths of this machine's metadata disks that have a member, and that the command line does not name."""
        with_member = set(map(disk_of, self.config.members))
        paths = (known.path for name, known in self.absent().items() if is_metadata_disk(name) and name in with_member)
        return [path for path in paths if not self.is_named(path)]

    def read_unnamed_folder(self, path: str) -> Deferred[FolderContents]:
        """Read a folder that is not on the command line, in a thread of its own."""
        executor = self._runtime.threads.serial_executor(f"disk {path}")
        return executor.run(read_folder, self._system, path, self._runtime, self.options.disk_keys)

    def path_of(self, name: str) -> str:
        """Return a disk as the owner knows it: by its path if it is of this machine, and else by its name."""
        return self.config.disks[name].path if name in self.config.disks else name

    def is_local(self, member: str) -> bool:
        return disk_of(member) in self.config.disks

    # ---- the start

    async def find_disks(self) -> bool:
        """Read the named folders, and take those into use that are disks of a cluster.  Returns whether there is any.
        Raises CommandFailed.
        """
        seconds = self._runtime.reactor.seconds
        begun = seconds()
        while any(disk.contents is None for disk in self.disks) and seconds() - begun <= HANGS_AFTER + 1:
            if seconds() - begun > SLOW_DISK_TIMEOUT and self._with_keys():
                break
            await self.poll_once()

        found = self._with_keys()
        self._check_disk_key(found)
        for disk in self.disks:  # the owner may unplug it before any other disk is there
            if disk.contents and disk.contents.record and disk.contents.record.is_retired:
                self._note_retired(disk)
        if not found:
            return False

        by_cluster = {seen.record.cluster: seen.path for seen in found if seen.record}
        if len(by_cluster) > 1:
            one, other, *_ = by_cluster.values()
            raise CommandFailed(f"{one} and {other} belong to different clusters", "name the disks of one cluster", 2)

        # A disk may have been moved here from another machine, so this machine is the one that most disks name.
        records = [seen.record for seen in found if seen.record]
        self.key = found[0].key
        origins = Counter(machine_of(record.name) for record in records)
        origin = max(origins, key=lambda name: (name == self.name, origins[name]))
        own = [record.config for record in records if machine_of(record.name) == origin]  # not of a disk moved here

        former = [known.path for config in own for known in config.disks.values()]
        await self.last_served.recall(self.cluster, [seen.path for seen in found], former)
        self.config = max(own, key=lambda each: (each.epoch == self.last_served.epoch, each.epoch, each.revision))
        if (served := self.last_served.latest) and served.epoch != self.config.epoch:
            self._note_former_members(served.members)

        self.name = self.options.name or origin
        await self.look_up_members()
        self.find_address()
        self._take_up()
        for path in self.left_out():
            if len(self.config.members) > 2:
                self._log(f"--metadata {path} is left out, so the metadata moves to the other disks")
        return True

    def _check_disk_key(self, found: list[FolderContents]) -> None:
        """Raises CommandFailed if disks are sealed and the disk key opens none of them."""
        locked = [disk for disk in self.disks if disk.contents and disk.contents.is_sealed and not disk.contents.key]
        if locked and not any(seen.is_sealed for seen in found):
            raise CommandFailed(f"{locked[0].path} {locked[0].problem}", "nothing was changed", 2)

    def encryption_notes(self) -> list[str]:
        """Return the warnings about encryption that a start with a disk key prints.  Call it before the disks are
        written.
        """
        keys = self.options.disk_keys
        found = self._with_keys()
        if keys is None:
            return []
        notes = [] if any(seen.is_sealed for seen in found) else [WARNING.format(path=keys.path)]
        notes += [key_on_disk(keys.path, path) for path in self.options.folders]
        saved = os.path.dirname(path_of(b""))
        cure = "make that a symbolic link to a private folder on another disk"  # a service has none of our variables
        notes += [
            f"whoever takes the disk of {path} gets admin's login in {saved}: {cure}"
            for path in self.options.folders
            if share_a_disk(saved, path)
        ]
        notes += [
            f"{seen.path} is not encrypted yet: run `dfs retire {shlex.quote(seen.path)}`, erase the disk, "
            "and mount it again"
            for seen in found
            if seen.is_plain
        ]
        return [note for note in (*notes, open_key(keys.path, "the disk key")) if note]

    def _with_keys(self) -> list[FolderContents]:
        return [disk.contents for disk in self.disks if disk.contents and disk.contents.key]

    async def poll_once(self) -> None:
        for disk in self.disks:
            disk.poll()
        await pause(self._runtime.reactor, POLL_INTERVAL)

    async def saved(self) -> None:
        """Wait a little until the records are on the disks. Raises CommandFailed if no disk can be used."""
        begun = self._runtime.reactor.seconds()
        while self._must_wait_for_records(self._runtime.reactor.seconds() - begun):
            await self.poll_once()
        for disk in self.disks:
            if disk.failure == IN_USE:
                hint = "stop the other `dfs serve` first. If it is the service, run `sudo systemctl stop dfs`"
                raise CommandFailed(f"{disk.path} {IN_USE}", hint, 4)
        if not any(disk.saved for disk in self.disks):
            raise CommandFailed("; ".join(f"{disk.path} {disk.problem}" for disk in self.disks if disk.problem))

    def _must_wait_for_records(self, waited: float) -> bool:
        """Whether a lock or a write is still worth waiting for, after so many seconds."""
        if waited < LOCK_TIMEOUT and any(disk.failure == IN_USE for disk in self.disks):
            return True
        waiting = [disk for disk, record in self.in_use() if disk.saved != record and not disk.problem]
        has_other_disk = len(waiting) < len(self.in_use()) and any(disk.saved for disk in self.disks)
        return bool(waiting) and not (has_other_disk and waited > SLOW_DISK_TIMEOUT)

    async def release(self) -> None:
        """Unlock the disks that answer. A thread that hangs on one disk would keep all locks beyond the exit."""
        for disk in self.disks:
            disk.release()
        begun = self._runtime.reactor.seconds()
        while (
            any(disk.executor.depth for disk in self.disks)
            and self._runtime.reactor.seconds() - begun < SLOW_DISK_TIMEOUT
        ):
            await pause(self._runtime.reactor, POLL_INTERVAL)

    def first_disk(self) -> Disk:
        """Return the folder that becomes the first disk of a new machine.  Raises CommandFailed if any folder has a
        trouble, because a cluster may be there already.
        """
        for disk in self.disks:
            if trouble := self.trouble(disk):
                raise CommandFailed(trouble.message(disk.path), "nothing was changed", 2)
        return self.disks[0]

    def bootstrap(self) -> None:
        """Make a new cluster, with its first member on the first disk.  The reconciler adds the others, as it adds any
        new disk.
        """
        disk = self.first_disk()
        self.key = new_cluster_key(self._runtime.entropy)
        self.find_address()
        self.config = MachineConfig(is_founding=True)
        self.adopt(disk, ())
        self.add_member(disk)
        assert disk.record is not None
        self.update_config(members={disk.record.member: str(Address(self.host, disk.record.member_port))})

    # ---- changes

    def update_config(self, **changes: Any) -> None:
        """Change fields of the machine's config, and have it saved on the disks.  A disk with a member of another
        branch keeps that branch's config, by which the branch is found.
        """
        if evolve(self.config, **changes) != self.config:
            self.config = evolve(self.config, **changes, revision=self.config.revision + 1)
        for disk, record in self.in_use():
            if self.is_on_our_branch(record) or not record.member:
                disk.record = evolve(record, config=self.config)

    def find_address(self, peers: Collection[str] = ()) -> None:
        """Set :attr:`host` to what the owner has named, or else to the address from which the members are reached."""
        named = self.options.advertise or self.options.address
        self.host = named or self._system.own_address([*peers, *self._remote_addresses(), *self._looked_up])

    async def check_address(self, has_others: bool) -> None:
        """Set :attr:`lost_address`.  The advertised host counts only if the cluster has other machines."""
        options = self.options
        is_needed = has_others and not network.is_public(options.advertise)
        for host in (options.address, options.advertise if is_needed else ""):
            if host and await network.lacks(host, self._runtime, self._system.why_not_free):
                self.lost_address = host
                return
        self.lost_address = ""

    def _remote_addresses(self) -> list[str]:
        others = [address for name, address in self.config.members.items() if not self.is_local(name)]
        return [*self.options.hints, *others]

    async def look_up_members(self, peers: Collection[str] = ()) -> None:
        """Look up the other machines for :meth:`find_address`, if all of them advertise names."""
        if not (self.options.advertise or self.options.address):
            self._looked_up = await network.look_up([*peers, *self._remote_addresses()], self._runtime)

    def adopt(self, disk: Disk, names: Collection[str]) -> None:
        """Make an empty folder a disk. ``names`` are those of the cluster's disks."""
        assert disk.contents is not None
        name = self._metadata_name() if disk.path == self.options.metadata else self._data_name(names)
        named = [each.contents.path for each in self.disks if each.contents]
        alike = {each: at for each, at in self.absent().items() if is_metadata_disk(each) == is_metadata_disk(name)}
        if former := replaced_by(disk.contents.path, alike, named):
            self.update_config(disks={**self.config.disks, former: evolve(self.config.disks[former], is_replaced=True)})
            self._log(f"{disk.path} is a new disk, {name}, in the place of {former}")
        elif self.config.disks:
            self._log(f"{disk.path} is a new disk, {name}")
        self._use(disk, DiskRecord(self.cluster, name, 0, self.config))

    def rename(self, disk: Disk, names: Collection[str]) -> None:
        """Take one of the :meth:`namesakes` into use under a new name.  Its member is set aside.

        :param names: those of the cluster's living disks.
        """
        seen = disk.contents
        assert seen is not None and seen.record is not None and seen.identity is not None
        name = namesakes.new_name(seen.identity)
        if name not in (*names, *(record.name for _, record in self.in_use())):
            self._log(f"{disk.path} is now called {name}, because two disks had the name {seen.record.name}")
            self._use(disk, evolve(seen.record, name=name, member_port=0, recovery=None))

    def note_lost(self, names: Collection[str]) -> None:
        """Record the former disks of a machine that has returned with empty folders, as absent and replaced."""
        paths = cycle(self.options.paths)
        self.update_config(disks={name: KnownDisk(next(paths), "/", is_replaced=True) for name in names})

    def _data_name(self, names: Collection[str]) -> str:
        number = 1 + self._highest_number((*names, *self.config.disks))
        if self.config.disks and self.config.named_in != self.config.epoch:
            number += SKIPPED_NUMBERS[self.config.epoch % len(SKIPPED_NUMBERS)]
        self.update_config(named_in=self.config.epoch)
        return f"{self.name}-{number}"

    def _highest_number(self, names: Iterable[str]) -> int:
        """Return the highest number in the names of this machine's data disks, among ``names`` and those that it has
        forgotten.
        """
        numbers = (name.rpartition("-")[2] for name in names if machine_of(name) == self.name)
        return max([self.config.last_number, *(int(each) for each in numbers if each.isdecimal())])

    def _metadata_name(self) -> str:
        first = int(self._runtime.random.random() * len(SSD_NUMBERS))
        numbers = (*SSD_NUMBERS[first:], *SSD_NUMBERS)
        names = (metadata_disk_name(self.name, number, self.options.is_witness) for number in numbers)
        return next(name for name in names if name not in self.config.disks)

    def add_member(self, disk: Disk) -> None:
        assert disk.record is not None
        number = disk.record.member_number + 1
        port = self._member_port()
        disk.record = evolve(disk.record, member_number=number, member_port=port, member_epoch=self.config.epoch)

    def drop_member(self, disk: Disk) -> None:
        """Remove the member from a disk's record, after it has ended and the cluster no longer lists it.  See
        :mod:`dfs.serve.forks.set_aside` for its folder.
        """
        assert disk.record is not None
        disk.record = evolve(disk.record, member_port=0, recovery=None, config=self.config)

    def follow(self, branch: Branch) -> None:
        """Switch this machine to another branch of the cluster's history.  Our members of other branches stop.  Their
        folders stay as they are until this one has a leader, because they may be all that is left.
        """
        disks = ", ".join(self.path_of(disk_of(member)) for member in branch.members)
        self._log(f"the cluster goes on with the metadata on {disks}; this machine follows it")
        self.branch_changes += 1
        self.change_branch(branch.epoch, branch.members)
        self.update_config(members=self.with_local_addresses(branch.members))
        if branch.has_leader:
            self.followed = branch

    def change_branch(self, epoch: int, members: Mapping[str, str]) -> None:
        """Save the epoch and the members of another branch in the config.  The former members are still asked for a
        while, so that their machines learn of the change.
        """
        self._note_former_members(self.config.members.values())
        self.followed = None
        self.peer_members = {}
        self.avoided = frozenset()
        self.update_config(epoch=epoch, members=members, is_founding=False)

    def _note_former_members(self, addresses: Iterable[str]) -> None:
        self._former_members = [*self._former_members, *addresses][-2 * MAX_META_MEMBERS :]

    def take_former_members(self) -> list[str]:
        """Return and forget the addresses of other branches' members that were found since the last call."""
        taken = self._former_members
        self._former_members = []
        return taken

    def avoid(self, addresses: Collection[str]) -> None:
        """Set the addresses of foreign members, which this machine's servers must not contact."""
        avoided = frozenset(addresses).intersection(self.known_addresses)
        if avoided != self.avoided:  # a server that was started without an address may never learn it
            self.branch_changes += 1
        self.avoided = avoided

    async def remember(self, epoch: int, lineage: Lineage) -> None:
        """Note which state is served, so that a later start does not serve an older one from these disks."""
        paths = [disk.contents.path for disk, _ in self.in_use() if disk.contents]
        await self.last_served.remember(self.cluster, epoch, lineage, paths, self.config.members.values())

    async def publish(self, outage: ServeOutage | None) -> None:
        """Let this machine's commands and gateway know why nothing is served, or that this has ended."""
        if outage != self._published:
            self._published = outage
            cluster = bytes.fromhex(self.cluster) if self.key else NO_CLUSTER
            await self._runtime.threads.run(self._system.publish, cluster, outage)

    def retire(self, disk: Disk, proof: DiskKey) -> Verdict:
        """Give up a disk that the cluster has removed, and have its key erased, if the proof allows that."""
        assert disk.record is not None and not disk.record.member
        verdict = rule.decide(proof)
        if verdict.is_allowed:
            disk.retire(proof)
            self.forget(disk.record.name)
        return verdict

    def forget(self, name: str) -> None:
        others = {other: known for other, known in self.config.disks.items() if other != name}
        self.update_config(disks=others, last_number=self._highest_number([name]))

    def _member_port(self) -> int:
        """Choose a free port for a new member.  It differs from those of the known members on other machines too, so
        that a disk can move to any of them.
        """
        taken = {parse_address(address).port for address in self.config.members.values()}
        taken |= {record.member_port for _, record in self.in_use()}
        return self._free_port(network.MEMBER_PORTS, taken)

    def _is_free(self, port: int) -> bool:
        return not self._system.why_not_free(Address(self.interface, port))

    def _free_port(self, ports: range, taken: Collection[int]) -> int:
        """Return the first of these ports that is not ``taken`` and that nobody listens on.  Raises CommandFailed."""
        for port in ports:
            if port not in taken and self._is_free(port):
                return port
        message = f"no port from {ports[0]} to {ports[-1]} is free on {self.interface}"
        raise CommandFailed(message, "stop what uses them")

    def _use(self, disk: Disk, record: DiskRecord) -> None:
        seen = disk.contents
        assert seen is not None
        theirs = record.config
        if theirs.epoch != self.config.epoch:  # either it has missed a recovery, or the others have
            is_of_this_machine = machine_of(record.name) in map(machine_of, self.config.disks)
            if theirs.epoch > self.config.epoch and is_of_this_machine:
                self.update_config(disks={**theirs.disks, **self.config.disks})
            self._note_former_members(theirs.members.values())

        record = self._with_free_ports(record)
        if record.has_chunks and disk.path == self.options.metadata:
            self._log(f"{disk.path} is a data disk and stays one: give --metadata an empty folder")
        elif not record.has_chunks and disk.path != self.options.metadata:
            flag = "--witness" if is_witness(record.name) else "--metadata"
            self._log(f"{disk.path} is a metadata disk and gets no file data: name it with {flag}")
        if seen.file_system.is_unsafe:
            self._log(f"{disk.path} {unsafe_folders.message(seen.path, seen.file_system, is_in_use=True)}")
        elif seen.file_system.risk is not None:
            self._log(f"{disk.path} is on {seen.file_system.risk.description}")
        disk.use(record)
        self._retired.discard(disk.path)
        known = KnownDisk(seen.path, seen.file_system.mount, root=seen.file_system.root)
        self.update_config(disks={**self.config.disks, record.name: known})
        self.update_config(members=self.with_local_addresses(self.config.members))

    def _with_free_ports(self, record: DiskRecord) -> DiskRecord:
        in_use = [other for _, other in self.in_use()]
        taken = {other.port for other in in_use}
        if record.has_chunks:
            can_keep_port = bool(record.port) and record.port not in taken and self._is_free(record.port)
            if not can_keep_port:
                record = evolve(record, port=self._free_port(network.CHUNK_PORTS, taken))
        if not self.is_on_our_branch(record):
            return record

        # Another member here has its port if this one was replaced meanwhile, or if its disk was put back.
        others = {name: parse_address(at) for name, at in self.config.members.items() if name != record.member}
        taken = {at.port for name, at in others.items() if self.is_local(name) or at.host == self.host}
        taken |= {other.member_port for other in in_use if self.is_on_our_branch(other)}
        is_alone = all(map(self.is_local, self.config.members))  # so nobody else has to learn a new port
        if record.member_port in taken or (is_alone and not self._is_free(record.member_port)):
            record = evolve(record, member_port=self._member_port())
        return record

    def with_local_addresses(self, members: Mapping[str, str]) -> dict[str, str]:
        """The same members, with this machine's present address for those on its disks.

        A member that is named after a disk here, which does not hold it, keeps its address.  It may run on a clone.
        """
        records = (disk.record or (disk.contents and disk.contents.record) for disk in self.disks)
        found = {record.name for record in records if record}  # at a start, some are not in use yet
        absent = (name for name in members if self.is_local(name) and disk_of(name) not in found)
        ports = {name: parse_address(members[name]).port for name in absent}
        own = (record for _, record in self.in_use() if record.member in members and self.is_on_our_branch(record))
        ports |= {record.member: record.member_port for record in own}
        return {**members, **{name: str(Address(self.host, port)) for name, port in ports.items()}}

    # ---- while it runs

    def poll(self, held_back: Collection[str] = ()) -> None:
        """Poll the disks: release those that have failed or left, and take up those that have returned.

        :param held_back: the members that must not start, because they hold an old state.
        """
        for disk in self.disks:
            if disk.is_busy:
                continue
            if disk.saved is not None and disk.saved.is_retired:
                self._let_go(disk)
            elif self._has_left(disk):
                disk.release()

        self._take_up()
        self._swap_clones(held_back)
        self.log_troubles()
        self._log_damage()
        for disk in self.disks:
            if not self._awaits_its_name(disk):
                disk.poll()

    def _has_left(self, disk: Disk) -> bool:
        """Whether a disk in use should be released, because it has been away too long or another disk is at its
        path."""
        seen = disk.contents
        if disk.record is None or seen is None or disk.is_present:
            return False
        is_overdue = disk.away_for > RELEASE_AFTER
        if disk.saved is None:
            return bool(disk.failure) and is_overdue
        is_another_disk_there = seen.record is not None or (seen.is_empty and self._is_new_disk(seen))
        return is_another_disk_there or is_overdue

    def _awaits_its_name(self, disk: Disk) -> bool:
        """Whether a new disk must wait with its first write until another disk has saved its name, which could
        otherwise be given twice.  Full disks and those with a member of another branch cannot save it, and are not
        waited for.
        """
        if disk.record is None or disk.saved is not None or not (disk.contents and disk.contents.is_empty):
            return False
        others = [(other, other.saved) for other, _ in self.in_use() if other.saved is not None]
        name = disk.record.name
        for other, saved in others:
            keeps_other_config = bool(saved.member) and not self.is_on_our_branch(saved)
            cannot_note_it = other.is_present and (bool(other.problem) or keeps_other_config)
            if name in saved.config.disks or cannot_note_it:
                return False
        return bool(others)

    def log_troubles(self) -> None:
        """Say what is wrong with each folder, whenever that has changed."""
        for disk in self.disks:
            has_news = (disk.contents or disk.problem) and not self.is_unplugged(disk)
            trouble = self.trouble(disk) if has_news else None
            if trouble != self._logged.get(disk.path) and (trouble or disk.is_present):
                self._logged[disk.path] = trouble
                self._log(trouble.message(disk.path) if trouble else f"{disk.path} is being served")

    def _log_damage(self) -> None:
        for disk, _ in self.in_use():
            if disk.mended and disk.mended != self._damaged.get(disk.path):
                self._damaged[disk.path] = disk.mended
                self._log(f"{' and '.join(disk.mended)} on {disk.path} was missing or damaged, and is written anew")

    def _let_go(self, disk: Disk) -> None:
        """Release a retired disk, so that it can be unmounted."""
        self._note_retired(disk)
        disk.release()

    def _note_retired(self, disk: Disk) -> None:
        """Remember that this path held a retired disk.  The empty mount point that it leaves is then neither taken for
        a new disk nor reported as missing.
        """
        if disk.contents is not None and disk.contents.record is not None:
            self._mount_points.add(disk.contents.file_system.mount)
        self._retired.add(disk.path)

    def _is_new_disk(self, seen: FolderContents) -> bool:
        return seen.file_system.mount == seen.path or (self.options.any_folder and seen.inode is not None)

    def _take_up(self) -> None:
        unused = [disk for disk in self.disks if disk.record is None]
        for disk in sorted(self.disks, key=lambda disk: any(self._goes_before(each, disk) for each in unused)):
            seen = disk.contents
            if seen is None or seen.record is None or seen.record.cluster != self.cluster:
                continue
            if seen.key and seen.key != self.key:
                self.key = max(self.key, seen.key, key=lambda key: Ring.decode(key).version)
            if disk.record is None and seen.record.is_retired:
                self._note_retired(disk)
            elif disk.record is None and not self.trouble(disk):
                self._use(disk, seen.record)

    def _swap_clones(self, held_back: Collection[str]) -> None:
        """Release a disk in use if an unused clone of it should be served instead.  A disk whose member runs stays
        unless the owner has chosen the clone, because that member may have newer changes.
        """
        for disk in self.unused_clones():
            disk.read_log()
            used = self._clone_in_use(disk)
            if used is None or used.record is None or used.is_busy or not self._goes_before(disk, used):
                continue
            if self._is_chosen(disk) or used.record.member in held_back:
                used.release()

    def _is_chosen(self, disk: Disk) -> bool:
        return disk.contents is not None and disk.contents.path in (self.chosen, os.path.dirname(self.chosen))

    def _clone_in_use(self, disk: Disk) -> Disk | None:
        """Return the folder in use that holds the same disk as this one, as after cloning, or None."""
        return next((each for each, _ in self.in_use() if _are_clones(each, disk)), None)

    def unused_clones(self) -> list[Disk]:
        return [disk for disk in self.disks if disk.record is None and self._clone_in_use(disk)]

    def namesakes(self) -> list[Disk]:
        """The unused folders that look like clones, but only share their name with a disk in use."""
        return [disk for disk in self.unused_clones() if self._is_namesake(disk)]

    def paths_awaiting_rename(self) -> tuple[str, ...]:
        """The paths of the disks whose chunk servers cannot run until they have been renamed."""
        being_renamed = (disk for disk in self.disks if disk.is_being_renamed)
        return tuple(disk.path for disk in (*self.namesakes(), *being_renamed))

    def _is_namesake(self, disk: Disk) -> bool:
        used = self._clone_in_use(disk)
        if used is None or used.contents is None or disk.contents is None:
            return False
        is_different = namesakes.are_different(disk.contents.identity, used.contents.identity)
        return is_different and self._renamed_original(disk) is None

    def _renamed_original(self, disk: Disk) -> Disk | None:
        """Return the disk in use of which this folder is a copy from before it was renamed, or None."""
        identity = disk.contents.identity if disk.contents else None
        return next((each for each, record in self.in_use() if namesakes.is_unfinished(identity, record.name)), None)

    def _goes_before(self, disk: Disk, other: Disk) -> bool:
        """Whether both hold the same disk, and the first is the one to serve."""
        if not (_are_clones(disk, other) and disk.contents and other.contents and disk.contents.record):
            return False
        known = self.config.disks.get(disk.contents.record.name)
        served_from = self.last_served.served_from or ((known.path,) if known else ())

        def view(each: Disk) -> Clone:
            was_served = each.contents is not None and each.contents.path in served_from
            return Clone(each.member_lineage, self._is_chosen(each), each.record is not None, was_served)

        return goes_before(view(disk), view(other))

    def new_disks(self) -> list[Disk]:
        """The empty folders that may become disks."""
        empty = [disk for disk in self.disks if disk.record is None and disk.contents and disk.contents.is_empty]
        return [disk for disk in empty if not self.trouble(disk)]

    def trouble(self, disk: Disk) -> Trouble | None:
        """Return why a named folder is not used or not well, or None if it is fine."""
        seen = disk.contents
        if seen is not None and seen.is_unwritable and disk.record is None:
            found = self._objection(seen)
            if found is not None and found.cause in EMPTY_MOUNT_POINT:
                return found  # it belongs to root, and that is not what the owner has to mend
        if disk.problem:
            return Trouble(Cause.UNUSABLE, disk.problem)
        if seen is None:
            return Trouble(Cause.SILENT)

        if seen.record is None and disk.saved is not None:
            return Trouble(Cause.GONE)
        if seen.record is None:
            if disk.record:  # it was just adopted, and is not written yet
                return None
            return self._objection(seen)

        if seen.record.is_retired:
            return Trouble(Cause.RETIRED)
        if not (self.key or seen.key):
            return Trouble(Cause.NO_KEY)
        if self.key and seen.record.cluster != self.cluster:
            return Trouble(Cause.OTHER_CLUSTER)
        used = self._clone_in_use(disk) if disk.record is None else None
        if used is None:
            return None
        if self._is_namesake(disk):
            return Trouble(Cause.NAMESAKE, used.path)
        return Trouble(Cause.CLONE, (self._renamed_original(disk) or used).path)

    def _objection(self, seen: FolderContents) -> Trouble | None:
        named = [disk.contents for disk in self.disks if disk.contents]
        around = Surroundings(
            used={disk.contents.path: disk.contents.file_system for disk, _ in self.in_use() if disk.contents},
            # A metadata disk on the root file system cannot be unmounted.  It is gone, as after a reinstall.
            absent=[at for name, at in self.absent().items() if not (is_metadata_disk(name) and at.mount == "/")],
            mount_points=self._mount_points,
            named_mounts=[each.path for each in named if each.file_system.mount == each.path],
            roots=self._roots,
            volumes=self.volumes,
        )
        return objection(seen.path, seen.inode is not None, seen.file_system, around, self.options.any_folder)

"""Fault injection for the chaos test: the kinds of fault, their order and their victims are drawn from a seed.

A *passing* fault destroys nothing that was synced, so the cluster must survive any number of them at once.  A *lasting*
one destroys data on one disk, brings back the past of one machine, or changes the machines.  It begins only when the
cluster is whole, and a passing fault strikes while the cluster deals with it.  The seed decides the order, the victims
and the lengths; the timing is the machine's.
"""

import os
import shutil
import signal
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import Random

from bench.chaos.cluster import FULL_READ, Cluster, Machine
from bench.chaos.rot import flip_bits
from bench.lab.disks import LoopDisk
from bench.lab.network import HOSTS
from dfs.runtime.disk_names import CHUNKS, METADATA
from dfs.serve.contents import SET_ASIDE
from dfs.test.harness import require

type Undo = Callable[[], object]
MAX_FAULT_SECONDS = 10.0
"""Seconds of a passing fault, at most.  The longer ones outlast DFS_DEAD_AFTER."""
SHOWN_LINES = 4
ROTTEN_FILES = 20
CHUNK_FILES = "chunks/*/*/*.chunk"
LASTING_FILE = 4 << 20
"""Bytes, which make enough chunks for every disk to get a piece."""
UNAVAILABLE = 5
"""The exit code of a command that has given up on the cluster.  Its user runs it again."""


class BadKinds(ValueError):
    """A kind of fault is unknown, or there is none to cross the others with."""


def _together(undos: Iterable[Undo]) -> Undo:
    return lambda: [undo() for undo in undos]


class Faults:
    """Inflicts random faults on the cluster, and undoes them.

    :param kinds: those to draw from; all if it is empty.

    :ivar counts: how often each kind has happened.  Rot counts only if the cluster has noticed it.
    """

    def __init__(
        self, cluster: Cluster, seed: int, say: Callable[[str], None], kinds: Sequence[str], longest: float
    ) -> None:
        self._cluster = cluster
        self._say = say
        self._longest = longest
        self._chance = Random(seed)
        self._bits = Random(seed)  # its draws depend on the files, and must not change those of the faults
        self._of_one: dict[str, Callable[[Machine], Undo]] = {
            "kill of a process": self._kill_process,
            "kill of a machine": self._kill,
            "power cut": self._cut_power,
            "SIGSTOP": self._pause,
            "isolation": self._isolate,
            "one-way partition": self._deafen,
            "full disk": self._fill,
        }
        self._of_all: dict[str, Callable[[], Undo]] = {
            "kill of all": lambda: self._kill(*cluster.machines),
            "power cut of all": lambda: self._cut_power(*cluster.machines),
            "rolling restart": self._roll,
            "kill of the mirror": self._kill_mirror,
        }
        self._lasting: dict[str, Callable[[], bool]] = {
            "dead disk": self._replace_disk,
            "rot in chunks": self._rot_chunks,
            "rot in the tables": partial(self._rot_member, "tables/*/*"),
            "rot in the log": partial(self._rot_member, "raft/log-*", is_kept=True),
            "rot in a disk's key and record": self._rot_records,
            "rollback of a disk": partial(self._roll_back, is_whole_machine=False),
            "rollback of a machine": partial(self._roll_back, is_whole_machine=True),
            "clone beside its original": partial(self._clone, is_beside=True),
            "clone instead of its original": partial(self._clone, is_beside=False),
            "join and retire": self._replace_machine,
        }
        known = [*self._of_one, *self._of_all, *self._lasting]
        if kinds and not (set(kinds) <= set(known) and set(kinds) & set(self._of_one)):
            raise BadKinds(f"name at least one of {list(self._of_one)}, and any of {[*self._of_all, *self._lasting]}")
        self.counts = Counter(dict.fromkeys(kinds or known, 0))

    def round(self) -> list[str]:
        """Return each kind of fault once, in a random order."""
        return self._chance.sample(list(self.counts), len(self.counts))

    def inflict(self, kind: str) -> None:
        """Inflict one fault.  It is undone when this returns, but after a transient fault the cluster may still be
        healing.
        """
        if kind in self._lasting:
            self._cluster.wait_until_whole()
            self._say(kind)
            self.counts[kind] += self._lasting[kind]()
        else:
            self._pass(kind)
        self._cluster.watch(self._chance.uniform(0.1, 0.4) * self._longest)

    # ---- passing faults

    def _pass(self, kind: str) -> None:
        """Inflict a transient fault, and undo it after a random time.  One in four of the faults of a single machine
        comes with another fault on a second machine.
        """
        if kind in self._of_all:
            self._say(kind)
            undos = [(kind, self._of_all[kind]())]
        else:
            kinds = [kind, self._drawn(self._of_one)] if self._chance.random() < 0.25 else [kind]
            undos = []
            for each, machine in zip(kinds, self._chance.sample(self._cluster.machines, len(kinds)), strict=True):
                self._say(f"{each}: {machine.name}")
                undos.append((each, self._of_one[each](machine)))
        self._cluster.watch(self._chance.uniform(0.5, self._longest))
        for each, undo in undos:
            undo()
            self.counts[each] += 1

    def _drawn(self, kinds: Iterable[str]) -> str:
        return self._chance.choice([kind for kind in kinds if kind in self.counts])

    def _meanwhile(self) -> None:
        self._pass(self._drawn([*self._of_one, *self._of_all]))

    def _kill_process(self, machine: Machine) -> Undo:
        """Kill the machine's gateway or storage process.  There is nothing to undo, because `dfs serve` restarts it."""
        self._cluster.wait_until_serving(machine)
        served = machine.served
        assert served is not None
        os.kill(served.pid_of(self._chance.choice(("gateway", "storage"))), signal.SIGKILL)
        return lambda: None

    def _kill(self, *machines: Machine) -> Undo:
        self._cluster.kill_machines(*machines)
        return _together(partial(self._cluster.boot, machine) for machine in machines)

    def _cut_power(self, *machines: Machine) -> Undo:
        """Cut the power of these machines: they fall silent without closing a connection, and their disks lose what was
        not synced.
        """
        disks = [disk for machine in machines for disk in machine.disks]
        for machine in machines:
            machine.signal(signal.SIGSTOP)
        links = [self._isolate(machine) for machine in machines]
        for disk in disks:
            disk.shut_down()
        boot = self._kill(*machines)
        for disk in disks:
            self._cluster.until(disk.unmount_if_free, f"the release of {disk.path}")
            disk.replug()
        return _together([*links, boot])

    def _pause(self, machine: Machine) -> Undo:
        machine.signal(signal.SIGSTOP)
        return lambda: machine.signal(signal.SIGCONT)

    def _isolate(self, machine: Machine) -> Undo:
        self._cluster.lab.path([machine.host], HOSTS, loss=1.0)
        return lambda: self._cluster.lab.path([machine.host], HOSTS)

    def _deafen(self, machine: Machine) -> Undo:
        others = [each.host for each in self._cluster.machines if each is not machine]
        self._cluster.lab.deafen(machine.host, self._chance.sample(others, self._chance.randint(1, len(others))))
        return lambda: self._cluster.lab.path([machine.host], HOSTS)

    def _fill(self, machine: Machine) -> Undo:
        disk = self._chance.choice(machine.disks)
        filler = disk.fill()
        require(filler.stat().st_blocks, "the disk was not filled")
        return filler.unlink

    def _roll(self) -> Undo:
        for machine in self._cluster.machines:
            self._cluster.wait_until_serving(machine)
            self._cluster.stop(machine)
            self._cluster.boot(machine)
            self._cluster.wait_until_serving(machine)
        return lambda: None

    def _kill_mirror(self) -> Undo:
        self._cluster.kill_mirror()
        return self._cluster.start_mirror

    # ---- lasting faults; each returns whether it took effect

    def _replace_disk(self) -> bool:
        """Let a disk die under its running servers, and mount an empty one in its place."""
        cluster = self._cluster
        machine = self._chance.choice(self._cluster.machines)
        dead = machine.disks.pop(self._chance.randrange(len(machine.disks)))
        self._say(f"  {dead.path.name} of {machine.name}")
        dead.shut_down()
        cluster.watch(self._chance.uniform(0.5, self._longest))
        dead.discard()
        machine.disks.append(cluster.new_disk())
        cluster.remount(machine.disks[-1], dead.path)
        self._meanwhile()
        return True

    def _rot_chunks(self) -> bool:
        """Flip bits in replicas, shards and segments of one disk.  Readers meet some of the bit rot, and `dfs fsck
        --repair` finds the rest.
        """
        cluster = self._cluster
        disk = self._chance.choice(self._chance.choice(cluster.machines).disks)
        folder = disk.path / CHUNKS
        older = sorted(folder.glob(CHUNK_FILES))
        files = self._bits.sample(older, min(ROTTEN_FILES, len(older))) + sorted(folder.glob("segments/*.seg"))
        files += cluster.until(partial(self._store_lasting_file, folder), "a replica to damage")
        before = set(folder.glob("quarantine/*"))
        self._say(f"  {sum(flip_bits(path, self._bits) for path in files)} bits on {disk.path.name}")
        self._meanwhile()
        self._repair()
        cluster.wait_until_whole()  # the disk may count as dead, with its pieces replaced: then nothing has read them
        self._repair()
        return any("corrupt" in path.name for path in set(folder.glob("quarantine/*")) - before)

    def _repair(self) -> None:
        """Run `dfs fsck --repair` until it finds nothing.  The last lines of each other pass are shown."""

        def damage_left() -> str:
            done = self._cluster.attempt("fsck", "--repair")
            if not done.returncode:
                return ""
            for line in done.stdout.decode(errors="replace").splitlines()[-SHOWN_LINES:]:
                self._say(f"  fsck: {line}")
            return "damage is left"

        self._cluster.wait_for(damage_left, FULL_READ)

    def _store_lasting_file(self, folder: Path) -> list[Path]:
        """Store a file that no client deletes, and return its new pieces in the folder.  The clients may delete any
        other file before its damage is noticed.
        """
        before = set(folder.glob(CHUNK_FILES))
        name = f"rot/{self._bits.getrandbits(64):x}"
        content = self._bits.randbytes(LASTING_FILE)
        done = self._cluster.run_dfs("put", "--chunk-size", "256KiB", "-", name, data=content)
        if done.returncode:
            self._say(f"  the file to damage was not stored: {done.stderr!r}")
            return []
        return sorted(set(folder.glob(CHUNK_FILES)) - before)

    def _rot_member(self, pattern: str, is_kept: bool = False) -> bool:
        """Flip a bit in each page of the matching files of one metadata member, while its machine is off.

        :param is_kept: its folder must be set aside and reported.  The owner then deletes it, as the status advises.
        """
        cluster = self._cluster
        members = sorted(cluster.status()["meta"], key=lambda each: each["name"])
        member = self._chance.choice(members)
        folder = Path(member["disk"]["folder"])
        (machine,) = (each for each in cluster.machines if folder in [disk.path / METADATA for disk in each.disks])
        cluster.stop(machine)
        bits = sum(flip_bits(path, self._bits, None) for path in sorted(folder.glob(pattern)))
        self._say(f"  {bits} bits of {member['name']}")
        inode = folder.stat().st_ino
        cluster.boot(machine)
        set_aside = folder / "tables.damaged"

        def unnoticed() -> str:
            names = [each["name"] for each in cluster.status()["meta"]]
            is_replaced = bool(names) and member["name"] not in names
            return "" if is_replaced or set_aside.exists() else f"{member['name']} is neither mended nor replaced"

        cluster.wait_for(unnoticed)
        self._meanwhile()
        if is_kept:
            cluster.wait_for(lambda: "" if _set_aside_as(folder, inode) else f"{folder} is not set aside")
            kept = _set_aside_as(folder, inode)
            assert kept is not None
            cluster.wait_for(lambda: "" if f"{kept} holds" in str(cluster.status()) else f"{kept} is not reported")
            shutil.rmtree(kept)
        cluster.wait_until_whole()
        if set_aside.exists():
            shutil.rmtree(set_aside)
        return True

    def _rot_records(self) -> bool:
        """Flip bits in the key file and the record of one disk.  `dfs serve` must write both anew."""
        cluster = self._cluster
        machine = self._chance.choice(self._cluster.machines)
        disk = self._chance.choice(machine.disks)
        cluster.stop(machine)
        paths = [disk.path / name for name in ("cluster.key", "disk.json")]
        bits = sum(flip_bits(path, self._bits) for path in paths)
        damaged = {path: path.read_bytes() for path in paths}
        cluster.boot(machine)
        self._meanwhile()
        cluster.wait_for(lambda: ", ".join(f"{p} is damaged" for p in paths if p.read_bytes() == damaged[p]))
        return bits == len(paths)

    def _roll_back(self, is_whole_machine: bool) -> bool:
        """Roll a disk or a machine back to a snapshot that was taken while it ran.  A whole machine also forgets which
        state it has served.
        """
        cluster = self._cluster
        machine = self._chance.choice(self._cluster.machines)
        disks = list(machine.disks) if is_whole_machine else [self._chance.choice(machine.disks)]
        home = cluster.home_of(machine.name)
        resume = self._pause(machine)
        if is_whole_machine:
            shutil.copytree(home, f"{home}.snapshot")
        snapshots = cluster.copy_disks(disks)
        resume()
        self._go_on()
        self._say(f"  {' and '.join(disk.path.name for disk in disks)} of {machine.name}")
        cluster.stop(machine)
        for disk, snapshot in zip(disks, snapshots, strict=True):
            disk.discard()
            cluster.remount(snapshot, disk.path)
            machine.disks[machine.disks.index(disk)] = snapshot
        if is_whole_machine:
            shutil.rmtree(home)
            os.rename(f"{home}.snapshot", home)
        cluster.boot(machine)
        self._meanwhile()
        return True

    def _clone(self, is_beside: bool) -> bool:
        """Start a machine with an older clone of one of its disks for a while.  Beside its original, the clone must be
        reported and not served.  In place of its original it is served, so the original lacks those changes when it
        returns.
        """
        cluster = self._cluster
        machine = self._chance.choice(self._cluster.machines)
        own = machine.disks
        original = self._chance.choice(machine.disks)
        (clone,) = cluster.copy_disks([original])
        self._go_on()
        self._say(f"  {clone.path.name} is a copy of {original.path.name} of {machine.name}")
        named = [clone, *(disk for disk in own if is_beside or disk is not original)]
        self._restart(machine, self._chance.sample(named, len(named)))

        def unreported() -> str:
            status = cluster.status()
            served = {(each.get("label") or {}).get("path") for each in status["chunk_servers"]}
            require(str(clone.path) not in served, f"{clone.path} is served although its original is there")
            is_reported = status["leader"] and f"{clone.path} " in str(status["health"]["problems"])
            return "" if is_reported else f"{clone.path} is not reported"

        if is_beside:
            self._meanwhile()
            cluster.wait_for(unreported)
        else:
            self._go_on()
        self._restart(machine, own)
        clone.discard()
        self._meanwhile()
        return True

    def _go_on(self) -> None:
        """Let the clients make changes during a transient fault, and wait until the cluster can spare a machine
        again."""
        self._meanwhile()
        self._cluster.watch(self._chance.uniform(0.5, self._longest))
        self._cluster.wait_until_whole()

    def _restart(self, machine: Machine, disks: list[LoopDisk]) -> None:
        self._cluster.wait_until_serving(machine)
        self._cluster.stop(machine)
        machine.disks = disks
        self._cluster.boot(machine)

    def _replace_machine(self) -> bool:
        """Let a fourth machine join, and retire one of the others."""
        cluster = self._cluster
        leaving = self._chance.choice(self._cluster.machines)
        cluster.join(1)
        self._meanwhile()
        cluster.wait_until_whole()
        self._say(f"  {cluster.machines[-1].name} has joined, and {leaving.name} is retired")
        cluster.machines.remove(leaving)
        command = cluster.command("retire", leaving.name)
        retire = cluster.launch("retire", command)
        self._meanwhile()
        cluster.wait_for(lambda: "`dfs retire` has not ended" if retire.poll() is None else "")
        if retire.returncode == UNAVAILABLE:
            cluster.wait_for(lambda: "" if cluster.status()["leader"] else "there is no leader")
            retire = cluster.launch("retire", command)
            cluster.wait_for(lambda: "`dfs retire` has not ended" if retire.poll() is None else "")
        require(retire.returncode == 0, "`dfs retire` failed")
        cluster.ends_by_itself(leaving)
        for disk in leaving.disks:
            disk.discard()
        return True


def _set_aside_as(folder: Path, inode: int) -> Path | None:
    """Return the path to which a member's folder with this inode was renamed, or None.  An earlier one may have taken
    the first name.
    """
    for path in folder.parent.glob(f"{SET_ASIDE}*"):
        with suppress(FileNotFoundError):  # that of a removed member is being erased
            if path.stat().st_ino == inode:
                return path
    return None

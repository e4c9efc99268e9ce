"""The Health of a cluster, and the values that it is made of: problems, advice, survival and capacity."""

import enum
import shlex
from collections.abc import Sequence

from attrs import frozen

from dfs.health.layout import Disk, Layout
from dfs.health.mirror_status import MirrorStatus
from dfs.health.words import joined
from dfs.protocol.messages import Backups, Census, ProblemKind, Redundancy, SpaceUse, TrashState, Unprotected
from dfs.protocol.redundancy import Scheme

STARTS = ("serve", "cluster")
"""The commands that name their folders themselves."""


class Tone(enum.StrEnum):
    """The severity of a problem or a verdict.  MISSING: a disk, a copy or the service is missing now."""

    WELL = ""
    DOUBT = "doubt"
    MISSING = "missing"


@frozen
class Advice:
    """One step that the owner should take, with its reason and its commands.

    :ivar commands: the words of each line to type.
    :ivar link: the page of the console that helps with it.
    :ivar is_wait: the step is to do nothing.
    """

    text: str
    reason: str = ""
    commands: tuple[tuple[str, ...], ...] = ()
    link: str = ""
    is_wait: bool = False

    def lines(self, cluster: Sequence[str] = ()) -> list[str]:
        """The commands, quoted for a shell.

        :param cluster: the flags by which the reader's `dfs` finds this cluster, such as ``--dir DISK``.
        """
        return [
            shlex.join(["dfs", *cluster, *words[1:]] if words[0] == "dfs" and words[1] not in STARTS else words)
            for words in self.commands
        ]

    def sentence_for(self, cluster: Sequence[str]) -> str:
        """The text, the reason and the commands in one line.  ``cluster`` is as for :meth:`lines`."""
        commands = " and ".join(f"`{line}`" for line in self.lines(cluster))
        return joined(self.text, self.reason, commands and f"Run {commands}.")


@frozen
class Problem:
    """A health problem that needs a person.  ``kind`` and ``subject`` stay the same for as long as it lasts.

    :ivar summary: what is wrong.
    :ivar effect: what that means for the files, or "".
    :ivar disks: the names of the disks that it is about.
    """

    kind: ProblemKind
    subject: str
    tone: Tone
    summary: str
    effect: str = ""
    advice: tuple[Advice, ...] = ()
    disks: tuple[str, ...] = ()

    @property
    def sentence(self) -> str:
        """The summary, the effect and the first advice in one line."""
        return self.sentence_for(())

    def sentence_for(self, cluster: Sequence[str]) -> str:
        """Like :attr:`sentence`, with the flags ``cluster`` in its commands; see :meth:`Advice.lines`."""
        return joined(self.summary, self.effect, *(step.sentence_for(cluster) for step in self.advice[:1]))

    @property
    def message(self) -> str:
        """The summary, the effect and all advice in one line, for a log."""
        return joined(self.summary, self.effect, *(step.sentence_for(()) for step in self.advice))


@frozen
class Verdict:
    """The summary of a cluster's health: a ``headline`` with what matters most, and a few sentences of ``detail``.

    :ivar problem: the one that the headline is about, if any.
    :ivar safety: how the files stand, as far as ``problem`` does not say it.  Empty without a problem.
    :ivar stop: which losses would stop dfs until its owner recovers it.  While nothing is missing, ``detail`` leaves
        this out.
    """

    tone: Tone
    headline: str
    detail: str = ""
    problem: Problem | None = None
    safety: str = ""
    stop: str = ""

    def beside(self, problem: Problem) -> str:
        """The text on how safe the files are that goes after ``problem``, without repeating it."""
        return self.safety if problem is self.problem else joined(self.headline, self.detail)


@frozen
class Losses:
    """How many lost disks, or else lost machines, are survived.  Servers that share a physical disk count as one
    disk."""

    disks: int
    machines: int

    def __and__(self, other: Losses) -> Losses:
        return Losses(min(self.disks, other.disks), min(self.machines, other.machines))


@frozen
class SiteSurvival:
    """How many lost sites are survived.  The fields mean what those of :class:`Survival` do."""

    files: int
    names: int
    without_pause: int


@frozen
class Survival:
    """The further losses that the cluster would survive.  Servers that are silent now are not counted on.

    :ivar files: the bytes of every file are left, also of those in the trash, in versions and in snapshots.
    :ivar names: a metadata server is left.  Going on from it may take a recovery, which may cost the last changes.
    :ivar without_pause: reads and uploads go on by themselves.
    :ivar sites: the same for the sites of `dfs serve --site`.  None unless there are several.
    """

    files: Losses
    names: Losses
    without_pause: Losses
    sites: SiteSurvival | None = None

    @property
    def total(self) -> Losses:
        """The losses that both the bytes and the names of the files survive."""
        return self.files & self.names


@frozen
class Capacity:
    """The free space for new files in a folder without a redundancy setting of its own.

    :ivar scheme: what they get while all disks work.
    :ivar written: what they get now.
    :ivar fits: bytes of large files that fit without being less safe than ``scheme``.
    :ivar quorum: how many disks must take each of their chunks.
    :ivar growth: bytes an hour by which the used space grew lately; None before that was measured for a day.
    :ivar lowers_quorum: ``quorum`` falls to the number of disks that are neither dead nor stopped.
    :ivar fits_in_all: like ``fits``, with the files that would get fewer copies because the smaller disks are full.
    :ivar machine_safe: how much of that would survive the loss of any one machine.  None with only one machine.
    :ivar trash: the stored bytes of the trash, which gives way to new files.  The other figures leave it out.
    """

    scheme: Scheme
    written: Scheme
    fits: int
    quorum: int
    is_nearly_full: bool = False
    growth: float | None = None
    lowers_quorum: bool = False
    fits_in_all: int = 0
    machine_safe: int | None = None
    trash: int = 0

    @property
    def full_in(self) -> float | None:
        """Seconds until nothing more fits; None if the used space is not known to grow."""
        return self._lasts(self.fits)

    @property
    def machine_safe_for(self) -> float | None:
        """Seconds until new files no longer survive the loss of a machine; None if that is not known."""
        return None if self.machine_safe is None else self._lasts(self.machine_safe)

    def _lasts(self, length: int) -> float | None:
        return 3600 * length * self.written.overhead / self.growth if self.growth and self.growth >= 1 else None


@frozen
class Health:
    """The assessment of a cluster: how safe the files are, and what to do.  A field is None while it is not known.

    :ivar problems: the worst first.  Healing that makes progress is no problem, nor is a short silence.
    :ivar advice: what else is worth doing.
    :ivar is_serving: the leader answers, and a disk is left whose server can start.
    :ivar is_complete: the leader has counted what is missing, no disk is silent, and ``can_read`` is known.
    :ivar can_read: every file can be read, also those in the trash, in versions and in snapshots.
    :ivar can_upload: a new file is taken.
    :ivar survives: from where the copies and shards lie.  While nothing is stored, it is what new files will survive.
    :ivar space: what holds the space.
    :ivar census: all chunks, by how safe they are.
    :ivar healing: the pieces that are missing, and how fast they are made.
    :ivar backups: of the metadata, with the age of the newest.
    :ivar trash: whether it keeps deleted files for their time.
    :ivar unprotected: the buckets that have no finished backup, among those that this user may list.
    """

    verdict: Verdict
    problems: tuple[Problem, ...]
    layout: Layout
    cluster_id: str = ""
    advice: tuple[Advice, ...] = ()
    is_serving: bool = False
    is_complete: bool = False
    can_read: bool | None = None
    can_upload: bool | None = None
    survives: Survival | None = None
    room: Capacity | None = None
    files: int = 0
    bytes: int = 0
    census: Census | None = None
    healing: Redundancy | None = None
    space: SpaceUse | None = None
    mirrors: tuple[MirrorStatus, ...] = ()
    backups: Backups | None = None
    trash: TrashState | None = None
    unprotected: Unprotected | None = None

    @property
    def is_read_only(self) -> bool:
        """Whether this is a past state, served by `dfs serve --read-only`."""
        return any(problem.kind is ProblemKind.READ_ONLY for problem in self.problems)

    def repaired(self, disk: Disk) -> int | None:
        """How many damaged copies and shards of this disk were repaired, or None while that is not known.

        The leader does not record why it makes a copy.  So all count as repaired once no chunk lacks a copy or shard.
        """
        if disk.stats is None:
            return None
        is_whole = self.is_complete and self.healing is not None and not self.healing.chunks
        return disk.stats.damaged if is_whole or not disk.stats.damaged else None

    @property
    def counted_ago(self) -> float:
        """Seconds since the chunks were counted for ``survives``, or 0 if nothing has changed since."""
        return self.census.age_ms / 1000 if self.census else 0.0

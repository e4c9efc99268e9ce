"""Plans the steps that give a name in dfs the versions that its key has at the source.  Pure.

An imported version carries the id of the import and a fingerprint of the original (doc/adr/import.md).  Every other
version was written to dfs, and puts its name into conflict.  All lists here have the oldest version first.
"""

from collections.abc import Collection, Sequence
from itertools import pairwise

from attrs import evolve, frozen

from dfs.client.expiry import first_to_expire
from dfs.client.importing.listing import SourceVersion, TagsAndLock
from dfs.client.s3_formats.s3_metadata import properties_of, tags_of
from dfs.client.sync.objects import is_copy_of_object
from dfs.protocol.messages import ExpiryRule, FileInfo, Version
from dfs.protocol.values import TAG, Lock, Properties

type Pair = tuple[SourceVersion, Version]
SLACK_MS = 2000  # between the clock that dates a delete marker and the one by which a file expires


@frozen
class Plan:
    """The steps of an import for one name, in their order.  A plan with a ``conflict`` has no steps.

    :ivar same: the versions that are here, and ``outdated`` those whose tags or lock have changed at the source.
    :ivar missing: to be stored on top.
    :ivar replaced: to be erased once that is done.
    :ivar gone: the source has deleted them.
    :ivar expired: how many versions are not here because a rule of expiry deletes them.
    :ivar dropped: the source's versions that dfs does not keep on purpose.  They have expired, or were replaced or
        deleted in a bucket that has versions only for the time of its move.  One that is overdue only by a rule that
        has not been imported yet is among the ``kept`` ones too.
    :ivar is_own: the source does not have the name, and it was written to dfs.
    :ivar is_locked: one of the source's versions is, so a move leaves them all there.
    :ivar overwrites: a missing null version takes the place of an imported object.
    """

    same: tuple[Pair, ...] = ()
    outdated: tuple[Pair, ...] = ()
    missing: tuple[SourceVersion, ...] = ()
    replaced: tuple[Version, ...] = ()
    gone: tuple[Version, ...] = ()
    expired: int = 0
    is_own: bool = False
    conflict: str = ""
    is_locked: bool = False
    dropped: tuple[SourceVersion, ...] = ()
    overwrites: bool = False

    @property
    def kept(self) -> tuple[SourceVersion, ...]:
        """The source's versions that dfs has once the steps are taken."""
        return (*(original for original, _ in (*self.same, *self.outdated)), *self.missing)

    @property
    def erasable(self) -> set[SourceVersion]:
        """The source's versions that a move would erase, unless one is locked."""
        return {*self.kept, *self.dropped}

    @property
    def has_steps(self) -> bool:
        return bool(self.outdated or self.missing or self.replaced or self.gone)


@frozen
class Planner:
    """
    Plans the import of each name's versions.

    :ivar has_versions, has_locks: of the bucket at the source, as they were before its move if that has not ended.
    :ivar rules: of expiry, as they are in force here.
    :ivar force: the source wins each conflict.
    :ivar is_moved: a move has begun, so what the source lacks was not deleted.
    :ivar will_move: the plans are those of a move.  A first one follows deletions before it begins.
    :ivar source_rules: of expiry, which the import makes here once it has copied.
    """

    folder: str
    import_id: int
    has_versions: bool = False
    has_locks: bool = False
    rules: tuple[ExpiryRule, ...] = ()
    force: bool = False
    is_moved: bool = False
    will_move: bool = False
    source_rules: tuple[ExpiryRule, ...] = ()

    def fingerprint(self, version: Version | FileInfo) -> int | None:
        """The source's fingerprint of a version, or None unless this import stored it."""
        found = version.provenance if isinstance(version, Version) else version.spec and version.spec.provenance
        if found and self.import_id and found.import_id == self.import_id:
            return found.fingerprint
        return None

    def plan(
        self, theirs: Sequence[SourceVersion], ours: Sequence[Version], now_ms: int, former: Collection[FileInfo] = ()
    ) -> Plan:
        """Plan the steps that give one name the versions that its key has at the source.

        :param theirs: the versions at the source.
        :param ours: the versions in dfs.
        :param now_ms: by the clock of the source.
        :param former: the files that have had the name, and that the trash or the history still keeps.
        """
        imported = {self.fingerprint(each) for each in ours}
        if self.is_moved and not theirs:
            return Plan(is_own=imported == {None})

        superseded: Sequence[SourceVersion] = ()
        if self.is_moved and not self.has_versions:  # the move has turned it on, so older versions were replaced
            if theirs[-1].size is None:
                deleted = {each.fingerprint for each in theirs}
                gone = tuple(each for each in ours if self.fingerprint(each) in deleted)
                return Plan(gone=gone, dropped=tuple(theirs))
            superseded = theirs[:-1]
            theirs = theirs[-1:]

        expired = self._expired(self.rules, theirs, now_ms) - imported
        overdue = expired | self._expired(self.source_rules, theirs, now_ms)
        unexpired = [each for each in theirs if each.fingerprint not in expired]
        matched, missing, rest = self._match(unexpired, ours)
        if not missing:
            rest = self._without_later_versions(rest, matched, ours)

        by_expiry = [marker for below, marker in pairwise(ours) if self._is_by_expiry(below, marker)]
        written = [each for each in rest if self.fingerprint(each) is None and each not in by_expiry]
        if written and not theirs:
            return Plan(is_own=True)
        if matched and not missing:
            ends_with_expiry = rest[-1:] == by_expiry[-1:] == [ours[-1]]
            if ends_with_expiry and ours[-2] == matched[-1][1]:
                rest.pop()  # the source will add such a marker too

        overwrites = False
        if any(each.is_null for each in missing):
            overwrites = any(each.info and not each.version_id and each not in written for each in rest)
            rest = [each for each in rest if each.version_id]  # a null version takes the place of the last one

        there = {None, *(each.fingerprint for each in theirs)}
        plan = Plan(
            same=tuple(pair for pair in matched if not self._is_outdated(*pair, now_ms)),
            outdated=tuple(pair for pair in matched if self._is_outdated(*pair, now_ms)),
            missing=tuple(missing),
            replaced=tuple(each for each in rest if self.fingerprint(each) in there),
            gone=tuple(each for each in rest if self.fingerprint(each) not in there and not self.is_moved),
            expired=len(expired),
            is_locked=any(each.mutable and _is_locked(each.mutable.lock, now_ms) for each in theirs),
            dropped=(*superseded, *(each for each in theirs if each.fingerprint in overdue)),
            overwrites=overwrites,
        )
        conflict = "" if self.force else self._conflict(plan, theirs, ours, written, former, now_ms)
        return Plan(conflict=conflict) if conflict else plan

    def _without_later_versions(
        self, rest: list[Version], matched: list[Pair], ours: Sequence[Version]
    ) -> list[Version]:
        """Take out of the unmatched versions those that a move leaves alone.

        Applications may have gone on writing in dfs, above the versions that stayed at the source.
        """
        if self.is_moved:
            below = ours[: ours.index(matched[-1][1])] if matched else ()
            return [each for each in rest if each in below]
        if self.will_move and matched:
            below = ours[: ours.index(matched[-1][1])]
            return [each for each in rest if each in below or self.fingerprint(each) is not None]
        return rest

    def _match(
        self, theirs: Sequence[SourceVersion], ours: Sequence[Version]
    ) -> tuple[list[Pair], Sequence[SourceVersion], list[Version]]:
        """Pair our versions with the source's, oldest first.  Returns the pairs, the source's missing versions, and our
        other ones.

        A version can only be stored on top.  So those above the first gap count as missing too.
        """
        matched = list[Pair]()
        rest = []
        for version in ours:
            if len(matched) < len(theirs) and self.fingerprint(version) == theirs[len(matched)].fingerprint:
                matched.append((theirs[len(matched)], version))
            else:
                rest.append(version)
        return matched, theirs[len(matched) :], rest

    def _conflict(
        self,
        plan: Plan,
        theirs: Sequence[SourceVersion],
        ours: Sequence[Version],
        written: Sequence[Version],
        former: Collection[FileInfo],
        now_ms: int,
    ) -> str:
        """Why the plan would destroy what was done in dfs, or "" if it may be carried out."""
        for version in written:
            if version.info is None:
                return "it was deleted in dfs"
            if not any(is_copy_of_object(version.info, each.entry) for each in theirs):  # by `dfs sync`
                return "it was written in dfs"

        listed = {each.info.file_id for each in ours if each.info}
        lost = {self.fingerprint(info) for info in former if info.file_id not in listed}
        here_now = {self.fingerprint(each) for each in ours}
        to_store = {each.fingerprint for each in plan.missing}
        if (lost - here_now) & to_store:
            return "it was imported, and then deleted or renamed in dfs"

        top = ours[-1].info if ours else None
        if top and plan.missing and self.fingerprint(top) in lost - {None}:
            first = plan.missing[0]
            is_delete_marker = first.size is None
            if is_delete_marker and first.time_ms < top.restored_ms:
                return "it was restored in dfs"

        if any(here.provenance and here.provenance.is_amended for _, here in plan.outdated):
            return "its tags or its lock were changed in dfs"
        if any(each.info and _is_locked(each.info.lock, now_ms) for each in plan.replaced):
            return "an older version is missing below one that is locked"
        return ""

    def _is_outdated(self, original: SourceVersion, copy: Version, now_ms: int) -> bool:
        if copy.info is None or original.mutable is None:
            return False
        has_other_lock = in_force(original.mutable.lock, now_ms) != in_force(copy.info.lock, now_ms)
        return list(original.mutable.tags) != tags_of(properties_of(copy.info)) or (self.has_locks and has_other_lock)

    # ---- Both sides apply their rules of expiry, and either may be first.

    def _is_by_expiry(self, below: Version, marker: Version) -> bool:
        if marker.info or marker.provenance or below.info is None:
            return False
        rule = first_to_expire(self.rules, below.name, below.info.size, below.info.properties)
        return rule is not None and marker.changed_ms + SLACK_MS >= below.info.created_ms + rule.after_ms

    def _expired(self, rules: Sequence[ExpiryRule], theirs: Sequence[SourceVersion], now_ms: int) -> set[int]:
        """The fingerprints of the source's versions that these rules erase."""
        name = self.folder + theirs[0].key if theirs else ""
        rules = [rule for rule in rules if rule.enabled and name.startswith(rule.prefix)]
        if not rules:
            return set()

        # An older version ages from the moment at which a newer one replaced it.
        found = set()
        for rank, (newer, older) in enumerate(pairwise(reversed(theirs)), 1):
            ages = [rule.older_after_ms for rule in rules if rank > rule.keep_older and _matches(rule, older)]
            is_old_enough = any(0 < age <= now_ms - newer.time_ms for age in ages)
            is_locked = older.mutable is not None and _is_locked(older.mutable.lock, now_ms)
            if is_old_enough and not is_locked:
                found.add(older.fingerprint)

        latest = theirs[-1]
        due = [rule for rule in rules if 0 < rule.after_ms <= now_ms - latest.time_ms]
        if latest.size is None:
            is_lone_marker = len(found) == len(theirs) - 1
            latest_expires = is_lone_marker and bool(due or any(rule.lone_markers for rule in rules))
        else:  # with versioning a rule only adds a delete marker, and erases nothing
            is_folder = latest.key.endswith("/") and not latest.size
            latest_expires = not self.has_versions and not is_folder and any(_matches(rule, latest) for rule in due)
        return found | {latest.fingerprint} if latest_expires else found


def _matches(rule: ExpiryRule, version: SourceVersion) -> bool:
    if version.size is None:
        return rule.filter is None
    tags = (version.mutable or TagsAndLock()).tags
    return rule.matches(version.size, Properties().changed({TAG + key: value for key, value in tags}))


def in_force(lock: Lock | None, now_ms: int) -> Lock:
    """The part of a lock that is still in force: a retention that has expired is dropped."""
    lock = lock or Lock()
    return lock if lock.until_ms > now_ms else evolve(Lock(), legal_hold=lock.legal_hold)


def _is_locked(lock: Lock | None, now_ms: int) -> bool:
    return in_force(lock, now_ms) != Lock()

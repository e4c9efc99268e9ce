"""Every state that a cluster's files have had, and the rules by which a restore of them is judged.  Pure.

It knows only what the owner has done and when.  Times are wall times in seconds.
"""

from collections.abc import Collection, Mapping
from itertools import product
from math import inf

from attrs import frozen

from dfs.protocol.messages.folders import top_folder
from dfs.simulation.mirror.folder import Tree


@frozen
class Claim:
    """What a restore or a test says of a backup.

    :ivar times: for each bucket, the time before which every change is in the backup.
    :ivar until: no change that began after this time can be in it.
    :ivar is_complete: it has passed, so each bucket is of one moment.
    :ivar holding: the buckets whose deletes may be held back.  They may have deleted files, and are of no one moment.
    :ivar printed: the time that was printed for the whole backup.  Each file that existed then comes back.
    """

    times: Mapping[str, float]
    until: float
    is_complete: bool
    holding: Collection[str] = ()
    printed: float | None = None


class Timeline:
    """The states of the files.  The owner makes one atomic change at a time."""

    def __init__(self) -> None:
        self._trees: list[Tree] = [{}]
        self._began = [-inf]
        self._ended = [-inf]

    @property
    def tree(self) -> Tree:
        return self._trees[-1]

    @property
    def changed_at(self) -> float:
        """When the last change was acknowledged."""
        return self._ended[-1]

    def add(self, tree: Tree, began: float, ended: float) -> None:
        """Record that the files became ``tree`` at some moment between these times."""
        self._trees.append(tree)
        self._began.append(began)
        self._ended.append(ended)

    def _states(self, bucket: str, since: float, until: float) -> list[Tree]:
        """The states that a bucket may have had between two times."""
        spans = zip(self._trees, self._began, [*self._ended[1:], inf], strict=True)
        return [in_bucket(tree, bucket) for tree, first, last in spans if first <= until and last >= since]

    def faults_of_restore(self, claim: Claim, restored: Tree, failed: Collection[str] = ()) -> list[str]:
        """Say in which ways the restored files contradict the claim.

        :param failed: the files that the restore has named as failed.
        """
        faults = []
        for bucket, time in claim.times.items():
            states = self._states(bucket, time, claim.until)
            copy = in_bucket(restored, bucket)
            is_holding = bucket in claim.holding
            former = self._states(bucket, -inf, claim.until) if is_holding else []
            then = [] if claim.printed is None else self._states(bucket, claim.printed, claim.printed)
            if then and not claim.holding:  # a bucket that holds deletes back has an older time than the moment
                if lost := sorted(set(then[0]).intersection(*then).difference(copy, failed)):
                    faults.append(f"lacks {lost}, which existed at its printed time {claim.printed:.3f}")
            if then and not claim.is_complete:  # a bucket that is ahead gets the files of the moment too
                former += then

            wrong = []
            for name in sorted(set(copy).union(*states).difference(failed)):
                allowed = [each.get(name) for each in states]
                if None in allowed:
                    allowed += [each.get(name) for each in former]
                if copy.get(name) not in allowed:
                    wrong.append(name)
            if wrong:
                faults.append(f"lacks a change of {wrong} from before its time {time:.3f}, or has a foreign one")
            elif claim.is_complete and not is_holding and copy not in states:
                faults.append(f"passes although the bucket {bucket!r} is of no single moment")
        return faults

    def explains_test(self, claim: Claim, files: int, size: int) -> bool:
        """Whether a test that has passed can have counted so many files and bytes, if each bucket is of one moment."""
        totals = [
            {(len(each), sum(map(len, each.values()))) for each in self._states(bucket, time, claim.until)}
            for bucket, time in claim.times.items()
        ]
        return any(tuple(map(sum, zip(*choice, strict=True))) == (files, size) for choice in product(*totals))


def in_bucket(tree: Tree, bucket: str) -> Tree:
    return {name: content for name, content in tree.items() if top_folder(name) == bucket}

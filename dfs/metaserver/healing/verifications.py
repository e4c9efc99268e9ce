"""Limits how many replicas the nodes are asked to verify after reports of bad bytes.  Pure, for one leadership.

Clients are not authenticated, and reading a replica takes a place among a node's jobs and time of its disk: their
reports may use a small part of both.  Reports of chunk servers have as much again for themselves.
"""

VERIFY_TIMEOUT = 300.0  # after which a replica that was not reported on may be asked for again
MAX_HINTS = 100  # of clients, asked for at one node and not reported on yet

type Replica = tuple[int, int, int]  # file id, index, generation


class Verifications:
    """
    The verifications of replicas that the leader has ordered, by node number.

    :param first_job: above every job number of earlier leaderships, and apart from those of other kinds.
    """

    def __init__(self, first_job: int) -> None:
        self._next_job = first_job
        self._asked: dict[int, dict[Replica, float]] = {}

    def ask(self, node: int, replica: Replica, is_hint: bool, now: float) -> int | None:
        """Return a job number for verifying a replica, or None if the node was already asked for it, or for too many
        others.

        :param is_hint: a client reported it.
        """
        asked = self._asked.setdefault(node, {})
        limit = MAX_HINTS if is_hint else 2 * MAX_HINTS
        if len(asked) >= limit:
            for each in [each for each, until in asked.items() if until <= now]:
                del asked[each]
        if asked.get(replica, now) > now or len(asked) >= limit:
            return None
        asked[replica] = now + VERIFY_TIMEOUT
        self._next_job += 1
        return self._next_job - 1

    def answered(self, node: int, replica: Replica) -> None:
        """Note that a node has reported on a verification.  Idempotent."""
        self._asked.get(node, {}).pop(replica, None)

    def forget(self, node: int) -> None:
        """Drop the verifications of a dead or removed node."""
        self._asked.pop(node, None)

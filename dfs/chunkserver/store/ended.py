"""Remembers recently deleted files (tombstones), so that their late puts can be discarded.

A put can arrive after that order, for example once a partition has ended.  Metadata has forgotten the file by then, so
nothing would ever remove its bytes.  The order covers them too, and it is remembered for as long as a put may be late.
"""

from collections import OrderedDict

from twisted.internet.interfaces import IReactorTime

from dfs.erasing.proofs import Order
from dfs.protocol.values import FileId, Generation, may_delete

REMEMBER_SECONDS = 900.0  # for which TCP repeats what it could not deliver
MAX_ORDERS = 20_000


class EndedFiles:
    """Remembers recent orders to delete files, so that a put that arrives after its order is deleted too."""

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._orders: OrderedDict[FileId, tuple[Generation, float, Order]] = OrderedDict()

    def note(self, file_id: FileId, bound: Generation, order: Order) -> None:
        """Remember a signed order that deletes the file's generations up to ``bound``."""
        now = self._clock.seconds()
        self._orders[file_id] = bound, now + REMEMBER_SECONDS, order
        self._orders.move_to_end(file_id)

        # A full table takes megabytes for each disk, so the expired orders do not wait for that.
        while self._orders:
            _, expires, _ = next(iter(self._orders.values()))
            if now < expires and len(self._orders) <= MAX_ORDERS:
                break
            self._orders.popitem(last=False)

    def forget(self) -> None:
        """Forget all orders to delete, after a recovery or a fork that may bring files back.  Their replicas must be
        accepted when repair sends them.
        """
        self._orders.clear()

    def order_for(self, file_id: FileId, generation: Generation) -> Order | None:
        """The remembered order to delete this generation of a file, or None."""
        if (known := self._orders.get(file_id)) is None:
            return None
        bound, expires, order = known
        return order if may_delete(bound, generation) and self._clock.seconds() < expires else None

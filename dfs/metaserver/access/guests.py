"""Remembers the last MAX_GUESTS machines that used this member without a login, in memory, for `dfs protect
--dry-run`."""

from collections.abc import Iterable

from attrs import evolve

from dfs.protocol.messages.users import MAX_GUESTS, Guest


class GuestList:
    def __init__(self) -> None:
        self._seen: dict[str, tuple[int, str, float]] = {}  # by host: count, last request, its time

    def came(self, host: str, request: str, now: float) -> None:
        count, _, _ = self._seen.pop(host, (0, "", 0.0))
        self._seen[host] = count + 1, request, now
        if len(self._seen) > MAX_GUESTS:
            del self._seen[next(iter(self._seen))]

    def merged(self, others: Iterable[Guest], now: float) -> tuple[Guest, ...]:
        """Merge this member's guests with those of others: one entry for each machine, latest first."""
        ours = [Guest(host, count, last, int((now - at) * 1000)) for host, (count, last, at) in self._seen.items()]
        found: dict[str, Guest] = {}
        for guest in sorted([*ours, *others], key=lambda guest: guest.ago_ms):
            latest = found.get(guest.host)
            found[guest.host] = guest if latest is None else evolve(latest, count=latest.count + guest.count)
        return tuple(found.values())[:MAX_GUESTS]

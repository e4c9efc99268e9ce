"""The metadata members and their addresses, as this server knows them now: the one list that all parts read."""

from collections.abc import Iterator, Mapping
from math import inf


class Members(Mapping[str, str]):
    """Maps the names of the metadata members to their addresses, in order of names.

    :param known: as the flags name them; Raft says more as soon as it has started.
    :param is_fixed: Raft says nothing.  A new only voter tells the former members that they are removed, and a copy
        that did so would end the cluster that it was copied from.
    """

    def __init__(self, known: Mapping[str, str], is_fixed: bool = False) -> None:
        self._known = dict(known)
        self._is_fixed = is_fixed
        self._addresses = dict(sorted(known.items()))
        self._since: dict[str, float] = {}
        self._moved: dict[str, str] = {}

    def moved(self, addresses: Mapping[str, str]) -> None:
        """Override members' addresses with those that `dfs serve` knows.  They win over the flags and Raft, but add no
        member.
        """
        self._moved = {name: address for name, address in self._moved.items() if name in self} | dict(addresses)
        self._addresses = {name: addresses.get(name, former) for name, former in self._addresses.items()}

    def changed(self, contacts: Mapping[str, str], now: float) -> None:
        """Replace the members with those of Raft's configuration.  A member without an address keeps the one from the
        flags, and is left out if there is none.
        """
        if self._is_fixed:
            return
        contacts = {name: self._moved.get(name, contact) for name, contact in contacts.items()}
        self._since = {name: self._since.get(name, now) for name in contacts if name not in self._known}
        found = {name: contact or self._known.get(name, "") for name, contact in sorted(contacts.items())}
        self._addresses = {name: address for name, address in found.items() if address}

    def since(self, name: str) -> float:
        """When this server first learnt of a member, or minus infinity if the flags name it."""
        return self._since.get(name, -inf)

    def __getitem__(self, name: str) -> str:
        return self._addresses[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._addresses)

    def __len__(self) -> int:
        return len(self._addresses)

"""Decides whether a folder is more public than the bucket that its files come from.  Pure."""

import hashlib
from collections.abc import Mapping

from attrs import Factory, frozen

from dfs.protocol.messages import Public
from dfs.protocol.messages.folders import top_folder


@frozen
class Exposure:
    """The rights that a bucket gives to anonymous users.

    :ivar rights: by the prefix of a key, those that no pattern, condition or denial limits.
    :ivar digest: of all its rules and statements, which also name the bucket.
    """

    rights: Mapping[str, int] = Factory(dict)
    digest: str = ""

    @classmethod
    def of(cls, public: Public, folder: str) -> Exposure:
        rules = public.plain_rules(folder)
        digest = hashlib.sha256(ascii((folder, rules, public.statements)).encode()).hexdigest()[:16]
        if any(each.denies for each in public.statements):
            return cls({}, digest)
        return cls({rule.prefix.removeprefix(folder): int(rule.rights) for rule in rules}, digest)

    def below(self, path: str) -> Exposure:
        """The rights to the keys that begin with ``path``, by the rest of the key."""
        if not path:
            return self
        found: dict[str, int] = {}
        for beginning, rights in self.rights.items():
            if beginning.startswith(path) or path.startswith(beginning):
                rest = beginning[len(path) :]
                found[rest] = found.get(rest, 0) | rights
        return Exposure(found)

    def is_exceeded_by(self, public: Public, prefix: str) -> bool:
        """Whether strangers might do more with the bucket's files once they lie below ``prefix``.

        :param public: of the top folder of that prefix.
        """
        folder = top_folder(prefix)
        if prefix == folder and Exposure.of(public, folder).digest == self.digest:
            return False

        for rule in public.rules(folder):
            if rule.prefix.startswith(prefix):
                opened = rule.prefix.removeprefix(prefix)
            elif prefix.startswith(rule.prefix):
                opened = ""
            else:
                continue
            before = 0
            for beginning, rights in self.rights.items():
                if opened.startswith(beginning):
                    before |= rights
            if rule.rights & ~before:
                return True
        return False

"""A model of a few small folders, which :mod:`dfs.simulation.history.versions` checks as one register.

A quota, a listing and the rename of a folder concern many names at one instant, so this history cannot be cut by name.
Each method gives the answer that a client must get, and the folders afterwards.  Sizes tell files apart.
"""

from attrs import evolve, frozen

from dfs.protocol.errors import FileExists, FileNotFound, FolderNotEmpty, QuotaExceeded
from dfs.simulation.history.versions import CHANGING

LIMITED = f"{CHANGING}-limited/"
FREE = f"{CHANGING}-free/"
EXPIRING = f"{FREE}old/"


@frozen
class Tree:
    """The model's state: the names with their sizes, the quota of LIMITED, and whether an expiry rule covers EXPIRING.

    That rule may spare the files up to a size, and those without a tag.  A size tells one file from all others.
    """

    files: frozenset[tuple[str, int]] = frozenset()
    quota: int | None = None
    expires: bool = False
    spared_size: int = 0
    needs_tag: bool = False
    tagged: frozenset[int] = frozenset()

    def put(self, name: str, size: int) -> Outcome:
        after = self._with(name, size)
        is_over = name.startswith(LIMITED) and self.quota is not None and after._bytes(LIMITED) > self.quota
        return (QuotaExceeded, self) if size and is_over else (None, after)

    def delete(self, name: str) -> Outcome:
        return (None, self._without(name)) if name in dict(self.files) else (FileNotFound, self)

    def tag(self, name: str, is_on: bool) -> Outcome:
        if (size := dict(self.files).get(name)) is None:
            return FileNotFound, self
        return None, evolve(self, tagged=self.tagged | {size} if is_on else self.tagged - {size})

    def make(self, folder: str) -> Outcome:
        return (FileExists, self) if folder in dict(self.files) else self.put(folder, 0)

    def remove(self, folder: str) -> Outcome:
        return (FolderNotEmpty, self) if self._below(folder).keys() - {""} else self.delete(folder)

    def rename(self, folder: str, target: str, replace: bool) -> Outcome:
        """Model the rename of a folder.  The answer is how many names were moved, and how many stayed.  To an
        empty target all move, or none.
        """
        tree = self
        moved = 0
        names = self._below(folder)
        is_whole = not self._below(target).keys() - {""}
        for name, size in names.items():
            is_taken = size and not replace and name in tree._below(target)
            is_over = not folder.startswith(LIMITED) and tree.put(target + name, size)[0]
            if is_over and is_whole:
                return QuotaExceeded, self
            if not is_taken and not is_over:
                tree = tree._without(folder + name)._with(target + name, size)
                moved = moved + 1
        return (moved, len(names) - moved) if names else FileNotFound, tree

    def level(self, folder: str) -> Outcome:
        """Model the listing of one folder.  The answer has the size of each file in it, and None for each subfolder."""
        parts = [(*name.partition("/")[:2], size) for name, size in self._below(folder).items()]
        return {folder + first + slash: None if slash else size for first, slash, size in parts}, self

    def usage(self, top: str) -> Outcome:
        return (len(self._below(top)), self._bytes(top), self.quota if top == LIMITED else None), self

    def expired(self, size: int) -> Tree:
        """Return the tree without the file of this size, if the expiry rule covers that file."""
        if size <= self.spared_size or (self.needs_tag and size not in self.tagged):
            return self
        old = {each for each in self.files if self.expires and each[0].startswith(EXPIRING) and each[1] == size}
        return evolve(self, files=self.files - old) if old else self

    def _below(self, folder: str) -> dict[str, int]:
        return {name.removeprefix(folder): size for name, size in sorted(self.files) if name.startswith(folder)}

    def _bytes(self, folder: str) -> int:
        return sum(self._below(folder).values())

    def _with(self, name: str, size: int) -> Tree:
        return evolve(self, files=self._without(name).files | {(name, size)})

    def _without(self, name: str) -> Tree:
        return evolve(self, files=frozenset(each for each in self.files if each[0] != name))


type Outcome = tuple[object, Tree]

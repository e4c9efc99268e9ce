"""Saves import time for planted bugs: modules are imported once, and after a patch only those that depend on it are
imported again.

To import the modules of a test takes several times as long as most tests that see a planted bug.  So they are imported
once for several bugs; the fork that tries one forgets the files that its patch touches, whoever imported them, directly
or not, and imports these anew.
"""

import builtins
import contextlib
import importlib
import sys
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Any


class Imported:
    """The imported modules of one source tree, with the graph of their imports."""

    def __init__(self, tree: Path, names: Iterable[str]) -> None:
        """Import the modules of these names, and what they need."""
        self._users: dict[str, set[str]] = defaultdict(set)
        self._import = builtins.__import__
        sys.path[0] = str(tree)
        for name in [name for name in sys.modules if name.partition(".")[0] == "dfs"]:  # they are of another tree
            del sys.modules[name]
        builtins.__import__ = self._record  # type: ignore[assignment]
        sys.set_lazy_imports_filter(self._note)
        for name in names:
            with contextlib.suppress(ImportError):  # the test itself will tell
                importlib.import_module(name)
        builtins.__import__ = self._import
        sys.set_lazy_imports_filter(None)

    def _record(self, name: str, user: Any = None, local: Any = None, fromlist: Any = (), level: int = 0) -> Any:
        """Stand in for ``__import__``: record which module imports which, and then import it."""
        self._note((user or {}).get("__name__", ""), name, fromlist)
        return self._import(name, user, local, fromlist, level)

    def _note(self, user: str | None, name: str, fromlist: Iterable[str] | None) -> bool:
        """Record an import.  This is also the filter of lazy imports, and keeps them lazy: one from a module that is
        loaded already binds its names at once, without ``__import__``.
        """
        for used in (name, *(f"{name}.{leaf}" for leaf in fromlist or ())):
            self._users[used].add(user or "")
        return True

    def users(self, names: Iterable[str]) -> set[str]:
        """Return these modules, their submodules, and all modules that import one of them, directly or not."""
        found: set[str] = set()
        left = list(names)
        below = defaultdict[str, list[str]](list)
        for module in sys.modules:
            if package := module.rpartition(".")[0]:
                below[package].append(module)
        while left:
            name = left.pop()
            if name not in found:
                found.add(name)
                left += [*self._users[name], *below[name]]
        return found

    def forget(self, files: Iterable[str]) -> None:
        """Drop the modules that depend on these files from sys.modules, so that they are imported anew.  Call it in a
        fork.
        """
        changed = [Path(file).with_suffix("").parts if file.endswith(".py") else ("dfs",) for file in files]
        for name in self.users(".".join(parts).removesuffix(".__init__") for parts in changed) & set(sys.modules):
            package, _, leaf = name.rpartition(".")
            del sys.modules[name]
            if package in sys.modules:
                vars(sys.modules[package]).pop(leaf, None)

"""Finds a Python binding of Berkeley DB: ``berkeleydb``, or its predecessor ``bsddb3``.

Debian packages one of them ready-built, so no compiler is needed. A virtual environment does not see Debian's packages;
the one that is needed is then loaded from their folder, without making the others visible.
"""

from __future__ import annotations

import sys
from contextlib import suppress
from importlib import import_module
from importlib.machinery import PathFinder
from importlib.util import module_from_spec
from typing import Any

NAMES = ("berkeleydb", "bsddb3")
SYSTEM_PACKAGES = "/usr/lib/python3/dist-packages"


def load() -> Any:
    """Import and return the binding's ``db`` module.  Raises ImportError."""
    for name in NAMES:
        with suppress(ImportError):
            return import_module(f"{name}.db")
    for name in NAMES:
        spec = PathFinder.find_spec(name, [SYSTEM_PACKAGES])
        if spec is not None and spec.loader is not None:
            sys.modules[name] = package = module_from_spec(spec)
            try:
                spec.loader.exec_module(package)
                return import_module(f"{name}.db")
            except ImportError:  # it was built for another version of Python
                del sys.modules[name]
    raise ImportError("no binding of Berkeley DB is installed")

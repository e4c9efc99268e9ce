"""Draws small values for some thresholds from a seed, and puts them in force while a run lasts."""

import ast
import inspect
import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import cache
from importlib import import_module
from types import ModuleType
from typing import Any

from attrs import field, frozen

from dfs.simulation.thresholds.table import GROUPS, Needs
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import seeded


@frozen
class Thresholds:
    """The small values of one run, by their names in the table.  All other thresholds keep their real values."""

    values: Mapping[str, float] = field(factory=dict)

    def settings_of(self, config: type) -> dict[str, Any]:
        """Return the values that are fields of this class of configuration.  Whoever starts a server passes them."""
        prefix = f"{config.__module__}.{config.__name__}.".removeprefix("dfs.")
        return {name.removeprefix(prefix): value for name, value in self.values.items() if name.startswith(prefix)}

    @contextmanager
    def in_force(self) -> Iterator[None]:
        """Give the constants their small values while the block runs."""
        with ExitStack() as stack:
            for name, value in self.values.items():
                if is_constant(name):
                    module, constant = locate(name)
                    stack.callback(_assign, module, constant, getattr(module, constant))
                    _assign(module, constant, value)
            yield


REAL = Thresholds()
"""Every threshold has its real value."""


def draw_thresholds(seed: int, offers: Needs) -> Thresholds:
    """Draw among the groups whose needs a run meets.  Each group has its own dice, so a new one changes no other."""
    values: dict[str, float] = {}
    for group in GROUPS:
        dice = Dice(seeded(seed, f"thresholds: {group.name}"))
        if group.needs in offers and dice.chance(group.chance):
            values |= {name: dice.pick(small) for name, small in group.small.items()}
    return Thresholds(values)


def is_constant(name: str) -> bool:
    """Whether a name of the table is that of a constant, and not of a field."""
    return name.rpartition(".")[2].isupper()


def locate(name: str) -> tuple[ModuleType, str]:
    """Return the module that defines a constant of the table, and the constant's name there."""
    path, _, constant = name.rpartition(".")
    return import_module(f"dfs.{path}"), constant


def holders(owner: ModuleType, constant: str) -> list[ModuleType]:
    """Return the module that defines a constant, and each loaded one that has imported it by name."""
    modules = [module for path, module in list(sys.modules.items()) if path.startswith("dfs.")]
    return [module for module in modules if constant in vars(module) and _origin(module, constant) is owner]


@cache
def _origin(module: ModuleType, constant: str) -> ModuleType:
    """Follow the imports of a name to the module that defines it.  Many modules have a ``PAGE`` of their own."""
    for statement in ast.parse(inspect.getsource(module)).body:
        if isinstance(statement, ast.ImportFrom) and any(each.name == constant for each in statement.names):
            return _origin(import_module(statement.module or ""), constant)
    return module


def _assign(owner: ModuleType, constant: str, value: float) -> None:
    for module in holders(owner, constant):
        setattr(module, constant, value)

"""Values of which there are many: ``@record`` in place of attrs' ``@frozen``.

They are frozen for type checkers, which see attrs' own decorator, but not at run time: that guard makes ``__init__``
several times slower, and took a tenth of the CPU time of a small file.  Their other methods are not compiled for each
class, which took a tenth of the time in which a command starts.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, Any

from attrs import define, fields, setters

if TYPE_CHECKING:
    from attrs import frozen as record
else:

    def record(cls: type) -> type:
        """An attrs class that is compared and hashed by its fields."""
        made = define(eq=False, repr=False, on_setattr=setters.NO_OP)(cls)
        names = [field.name for field in fields(made)]
        values = attrgetter(*names) if names else lambda _: ()

        def is_equal(self: Any, other: object) -> bool:
            return values(self) == values(other) if other.__class__ is self.__class__ else NotImplemented

        made.__eq__, made.__hash__, made.__repr__ = is_equal, lambda self: hash(values(self)), _repr
        return made


__all__ = ["record"]


def _repr(self: Any) -> str:
    shown = (f"{name}={getattr(self, name)!r}" for name in self.__match_args__)
    return f"{self.__class__.__name__}({', '.join(shown)})"

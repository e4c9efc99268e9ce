"""Sizes and durations as people write them."""

import re
from fractions import Fraction

from dfs.runtime.errors import SettingError

BINARY = ("B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB")

SIZES: dict[str, int] = {
    "": 1,
    **{unit.lower(): 1024**power for power, unit in enumerate(BINARY)},
    **{unit[0].lower(): 1024**power for power, unit in enumerate(BINARY)},
    **{f"{unit[0].lower()}b": 1000**power for power, unit in enumerate(BINARY) if power},
}
"""Bytes in a unit: MiB and M are 1024 * 1024, MB is 1,000,000."""

DURATIONS: dict[str, Fraction] = {
    "": Fraction(1),
    "ms": Fraction(1, 1000),
    "s": Fraction(1),
    "m": Fraction(60),
    "min": Fraction(60),
    "h": Fraction(3600),
    "d": Fraction(86400),
    "w": Fraction(7 * 86400),
}

AGES = {unit: seconds for unit, seconds in DURATIONS.items() if unit not in ("", "m")} | {"y": Fraction(31_557_600)}
"""Seconds in a unit of an age.  ``m`` might mean months, and a year has 365.25 days."""

_NUMBER = re.compile(r"([0-9]{1,18}(?:\.[0-9]{1,9})?)\s*([A-Za-z]*)", re.ASCII)


def parse_size(text: str) -> int:
    """Parse a size such as ``4MiB``, ``64k``, ``1.5 GB`` or ``4096`` into bytes.  Raises SettingError."""
    found = _NUMBER.fullmatch(text.strip())
    if found is None or found[2].lower() not in SIZES:
        raise SettingError(f"{text!r} is not a size: write it as in 4MiB, 64KiB or 4194304")
    size = Fraction(found[1]) * SIZES[found[2].lower()]
    if size.denominator != 1:
        raise SettingError(f"{text!r} is not a whole number of bytes")
    if size >= 1 << 63:
        raise SettingError(f"{text!r} is larger than any size that dfs can store")
    return int(size)


def parse_duration(text: str) -> float:
    """Parse a duration such as ``30``, ``1.5h``, ``10m`` or ``250ms`` into seconds.  Raises SettingError."""
    found = _NUMBER.fullmatch(text.strip())
    if found is None or found[2].lower() not in DURATIONS:
        raise SettingError(f"{text!r} is not a duration: write it as in 30, 250ms, 10m, 1.5h or 7d")
    return float(Fraction(found[1]) * DURATIONS[found[2].lower()])


def parse_age(text: str) -> float:
    """Parse into seconds a duration that decides how long files live.  It needs a clear unit, so that a bare 30 is not
    taken for seconds where days were meant.  Raises SettingError.
    """
    found = _NUMBER.fullmatch(text.strip())
    if found is None or found[2].lower() not in AGES:
        raise SettingError(f"write {text!r} with a clear unit, as in 30d, 12h or 90min")
    if (seconds := float(Fraction(found[1]) * AGES[found[2].lower()])) <= 0:
        raise SettingError(f"{text!r} must be longer than 0 seconds")
    if seconds >= 1 << 40:
        raise SettingError(f"{text!r} is longer than any time that dfs can store")
    return seconds


def format_size(size: int) -> str:
    """Format a number of bytes, such as ``4194304`` as ``4.0 MiB``.  Below a KiB it is exact."""
    if size < 1024:
        return f"{size} B"
    amount = float(size)
    for unit in BINARY:
        if amount < 1023.95 or unit == BINARY[-1]:
            break
        amount /= 1024
    return f"{amount:.1f} {unit}"


def format_duration(seconds: float) -> str:
    """Format seconds: ``0.25`` as ``250 ms``, ``42`` as ``42 s``, ``3725`` as ``1 h 2 min``."""
    if seconds < 0.9995:
        return f"{seconds * 1000:.0f} ms"
    whole = round(seconds)
    if whole < 10:
        return f"{seconds:.1f} s"
    if whole < 60:
        return f"{whole} s"
    for size, unit, below, smaller in ((86400, "d", 3600, "h"), (3600, "h", 60, "min"), (60, "min", 1, "s")):
        if whole >= size:
            rest = whole % size // below
            return f"{whole // size} {unit} {rest} {smaller}" if rest else f"{whole // size} {unit}"
    raise AssertionError("a minute or more is in the table")


def duration_word(milliseconds: int) -> str:
    """Write a duration exactly, as a flag takes it: ``90s``, ``36h`` or ``7d``."""
    seconds = Fraction(milliseconds, 1000)
    unit = next(each for each in ("d", "h", "min", "s", "ms") if not seconds % DURATIONS[each])
    return f"{seconds // DURATIONS[unit]}{unit}"


def format_sync_time(seconds: float) -> str:
    """Format the time of a disk's sync, as in "0.3 ms", "12 ms" or "2.1 s"."""
    if seconds >= 0.9995:
        return f"{seconds:.1f} s"
    return f"{seconds * 1000:.0f} ms" if seconds >= 0.001 else f"{max(seconds * 1000, 0.1):.1f} ms"

"""Parses times as people type them: ``10m``, ``2 hours ago``, ``yesterday``, ``2026-03-01T12:00``."""

import re
from datetime import UTC, datetime, timedelta

from dfs.client.errors import BadTime

FORMS = "write it as in 10m, 2d, 14:00, yesterday, 2026-03-01, 2026-03-01T12:00 or 2026-03-01T12:00Z"
_UNITS = {
    name: seconds
    for names, seconds in (
        ("s sec secs second seconds", 1),
        ("m min mins minute minutes", 60),
        ("h hour hours", 3600),
        ("d day days", 86_400),
        ("w week weeks", 604_800),
        ("y year years", 31_557_600),
    )
    for name in names.split()
}
_AMOUNT = r"([0-9]+(?:\.[0-9]+)?) ?([a-zA-Z]+) ?"
_DATE = "[0-9]{4}-[0-9]{2}-[0-9]{2}"
_TIME_OF_DAY = re.compile(r"(?:(today|yesterday) )?([0-9]{1,2}):([0-9]{2})(?::([0-9]{2}))?", re.IGNORECASE | re.ASCII)


def parse_time(text: str, now: datetime) -> datetime:
    """The time that the text names, with its zone.  One without a zone is local time.

    A duration, as in ``1h30m``, means that long before ``now``, and ``yesterday`` is the same as ``1d``.  A date means
    the beginning of that day, and so does ``today``.  A time of day, as in ``14:00`` or ``yesterday 14:00``, is local.
    Raises BadTime, also for a local time that a change of the clocks skips or repeats."""
    normal = {"now": "0s", "today": "0:00", "yesterday": "1d"}.get(text.strip().lower(), text.strip())
    normal = re.sub(r"(?i) ago$", "", re.sub(r"(?i)(?<=[-:][0-9]{2}) ?UTC$", "Z", normal))
    try:
        if found := _TIME_OF_DAY.fullmatch(normal):
            day = now.astimezone().date() - timedelta(days=(found[1] or "").lower() == "yesterday")
            return with_zone(datetime.fromisoformat(f"{day}T{found[2]:0>2}:{found[3]}:{found[4] or '00'}"))
        if re.fullmatch(f"(?:{_AMOUNT})+", normal):
            if re.search(r"[0-9] ?M(?![a-zA-Z])", normal):
                raise BadTime(f"{text!r} may mean minutes or months", "write m for minutes, and days for months")
            seconds = sum(float(number) * _UNITS[unit.lower()] for number, unit in re.findall(_AMOUNT, normal))
            return (now - timedelta(seconds=seconds)).astimezone()
        if found := re.fullmatch(f"({_DATE})(Z|\\+[0-9:]+)", normal):
            return datetime.fromisoformat(f"{found[1]}T00:00{found[2]}")
        if found := re.fullmatch(f"({_DATE})-([0-9:]+)", normal):
            forms = f"write {found[1]}T{found[2]} or {found[1]}T00:00-{found[2]}"
            raise BadTime(f"{text!r} may end in a time of day or in a zone", forms)
        if re.match(_DATE, normal):
            return with_zone(datetime.fromisoformat(normal))
    except KeyError, ValueError, OverflowError, OSError:
        pass  # the sentence below names the forms that are known
    raise BadTime(f"{text!r} is not a time", FORMS)


def age_of(text: str) -> timedelta | None:
    """The duration that a text such as ``7d`` names, or None if it names a fixed time.  Raises BadTime."""
    one = datetime(2020, 1, 1, tzinfo=UTC)
    other = datetime(2020, 1, 1, 0, 0, 1, tzinfo=UTC)
    age = one - parse_time(text, one)
    return age if age == other - parse_time(text, other) else None


def with_zone(time: datetime) -> datetime:
    """Give a time without a zone the local zone.  Raises BadTime if a change of the clocks skips or repeats it."""
    if time.tzinfo is not None:
        return time
    first = time.replace(fold=0).astimezone()
    second = time.replace(fold=1).astimezone()
    if first != second:
        raise BadTime(
            f"{time.isoformat()} is ambiguous here, because the clocks were changed then",
            f"add the zone, as in {time.replace(tzinfo=first.tzinfo).isoformat()}",
        )
    return first


def show_time(wall_ms: int) -> str:
    """Local time with its zone, in a form that :func:`parse_time` reads."""
    return datetime.fromtimestamp(wall_ms // 1000, UTC).astimezone().isoformat()

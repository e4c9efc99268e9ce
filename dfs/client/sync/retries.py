"""Decides whether a request to an S3 service is repeated, and after what pause.

Retries go by time, because a home line is away for seconds or minutes, however quickly the attempts fail.  An outage
and the errors that the service answers have a limit each, so a 503 just after a long outage is still repeated.
"""

from attrs import define, frozen

FIRST_PAUSE = 0.25
MAX_PAUSE = 4.0

MIN_ATTEMPTS = 4
"""One attempt to send a part over a slow line can outlast the patience, and services fail several times in a row."""


@frozen
class RetryLimits:
    """How long a request is repeated.

    :ivar errors: seconds, while the service answers with an error or hangs up.
    :ivar outage: seconds, while no connection can be made.
    :ivar max_attempts: what the user has set for boto3.  It takes the place of both times.
    """

    errors: float
    outage: float
    max_attempts: int | None = None


@define
class Retries:
    """The failed attempts of one request."""

    _limits: RetryLimits
    _attempts: int = 0
    _errors_since: float | None = None
    _outage_since: float | None = None

    def failed(self, now: float, is_outage: bool) -> float | None:
        """Note a failed attempt.  Returns the seconds until the next one, or None to give up."""
        self._attempts += 1
        if is_outage:
            self._errors_since = None
            self._outage_since = now if self._outage_since is None else self._outage_since
            has_time = now - self._outage_since < self._limits.outage
        else:
            self._errors_since = now if self._errors_since is None else self._errors_since
            has_time = now - self._errors_since < self._limits.errors

        if self._limits.max_attempts is not None:
            goes_on = self._attempts < self._limits.max_attempts
        else:
            goes_on = has_time or self._attempts < MIN_ATTEMPTS
        doublings = min(self._attempts - 1, 16)
        return min(FIRST_PAUSE * (1 << doublings), MAX_PAUSE) if goes_on else None

    def outage_length(self, now: float) -> float:
        """Seconds since an attempt first found no connection."""
        return 0.0 if self._outage_since is None else now - self._outage_since

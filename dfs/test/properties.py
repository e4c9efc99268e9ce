"""Hypothesis with one seeded profile, so that every run of a commit tries the same examples.

Tests import ``given`` and ``settings`` from here, and the linter refuses them from elsewhere.  A test's own
``settings`` inherit the profile.  No example has a deadline, since the machine may be busy.
"""

from hypothesis import HealthCheck, given, settings  # noqa: TID251 - the one place

__all__ = ["given", "settings"]

settings.register_profile(
    "seeded", derandomize=True, database=None, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("seeded")

"""Marks that move a unit test from `make test` to the group `slow` of `make test-rest`.

A mark goes on a test method, or on a class for all its tests.  It holds only for classes of its own module, because
the runner reads that module's text to learn where to look (tools/groups.py).  Plain `trial` runs marked tests too.
"""


def slow[Test](test: Test) -> Test:
    """Mark a test that takes about half a second of CPU time, or more."""
    test.marked_in = test.__module__  # read by tools/run_trial.py
    return test


def as_root[Test](test: Test) -> Test:
    """Mark a test that checks more for root.  CI runs `make test` as an ordinary user, and `make test-rest` as root."""
    return slow(test)

"""Marks that move a unit test from `make test` to a group of `make test-rest`.

tools/run_trial.py reads them.  Plain `trial` runs marked tests too.
"""


def slow[Test](test: Test) -> Test:
    """Move a test, or all tests of a class, to the group `slow`.  It is for half a second of CPU time, or more.

    Classes of other modules do not inherit this mark.
    """
    test.marked_in = test.__module__
    return test


def as_root[Test](test: Test) -> Test:
    """Mark a test that checks more for root.  CI runs `make test` as an ordinary user, and `make test-rest` as root."""
    return slow(test)


def simulated[Case](case: type[Case]) -> type[Case]:
    """Move the tests of a class and of all its subclasses to the group `simulated`.

    It is for a base class whose tests each play a story on a simulated cluster.
    """
    case.is_marked_simulated = True
    return case

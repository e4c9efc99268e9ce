"""Models of the rules that protect bytes, small enough that every order of events is tried.

::

    chunk_life    a chunk is written, read, damaged and deleted
    moves         its replicas are copied and trimmed by two leaders
    stale         replicas of generations that were given up are removed
    extents       files that share stored bytes
    ranges        a small file under a reserved id
    exploring     the search through all states
"""

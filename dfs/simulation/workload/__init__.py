"""The workload of a simulated run: what its clients do, and the plan that its seed draws.

::

    plan.py        Plan: what a run is made of; Result: what it found
    draw.py        the plan that a seed draws: many faults in half a minute, or a few in hours
    workload.py    the clients, the run and its checks
    changes.py     clients that append, copy, compose, send parts and restore
    edited_file.py a file that is changed in memory and stored by edits, for scenarios and tests
    folders.py     clients that make, list, rename and remove folders, and set quotas and expiry
    redundancy.py  an operator who changes the scheme again and again
    history.py     clients that change folders with windows, snapshots, versions and locks, and read their past
"""

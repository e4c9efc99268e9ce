"""Runs by seed or scenario: what `dfs sim` is made of.

::

    run.py       one run: how it is named, and the command that repeats it
    fresh.py     seeds that follow from the commit, and their record
    workers.py   many runs in several processes
    report.py    what is printed
    shrink.py    make a failing run smaller
"""

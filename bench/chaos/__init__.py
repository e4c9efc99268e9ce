"""Chaos tests on real processes: machines of `dfs serve` in the laboratory suffer random faults while clients work, and
a checker then verifies all that the clients saw.

==============  ======================================================================================
module          holds
==============  ======================================================================================
``cluster``     the machines, their disks and the mirror: started, stopped, asked whether all is whole
``faults``      what is done to them, drawn from a seed
``rot``         bits that flip at rest
``client``      a process that uses S3 and the Python API, and writes down each answer
``journal``     what it writes down
``checker``     checks all journals against a model (pure)
``run``         one run from the first start to its report
``test_short``  the short run of CI
==============  ======================================================================================

``python -m bench.chaos [--minutes 10] [--seed N] [--json]``.  It needs what :mod:`bench.lab` needs.
"""

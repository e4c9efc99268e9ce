"""Small values for the servers' thresholds, so that a short run behaves like a large and old cluster.  FoundationDB's
simulator does the same with its knobs.

::

    table    the thresholds, with the small values of each, or the reason why it is left alone
    draw     what a seed draws from the table, and how that is put in force for one run
"""

"""What clients asked and were answered, and whether one order of events explains it.

::

    linearizability.py   the search for such an order
    files.py             what clients saw of each file name
    versions.py          the same of files that are appended to, composed and replaced
    folders.py           a model of folders with quota and expiry, judged in the same way
    metadata.py          what metadata servers answered to each request
"""

"""Records the requests and answers of clients, and checks that they are linearizable: one order of events explains
them.

::

    linearizability.py   the search for such an order
    files.py             what clients saw of each file name
    versions.py          the same of files that are appended to, composed and replaced
    folders.py           a model of folders with quota and expiry, checked in the same way
    metadata.py          what metadata servers answered to each request
"""

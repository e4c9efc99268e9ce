"""Opening connections, keeping them, and finding out which servers answer.

::

    dial           opens a connection, and authenticates it
    listen         accepts connections, up to a limit
    floor          checks before an upgrade that the other servers are new enough
    greeting       says Hello to one server without a reactor
    link           one connection that is opened again whenever it ends
    pool           a pool of connections for streams of chunks
    tickets        a client's pool, whose connections authenticate with a ticket from the metadata
    paths          measures which chunk servers are far, slow or silent
    hangs          detects those that hang although their machine answers
    probes         detects paths that lose large packets (MTU black holes)
    control_pool   one connection for requests to each server
    leader         sends requests to the metadata leader, with retries
    successor      failover: finds the new leader while the old one keeps a call waiting
"""

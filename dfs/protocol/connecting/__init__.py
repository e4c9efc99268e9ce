"""How connections come and stay.

::

    dial           open a connection and prove who speaks
    listen         take connections, up to a bound
    floor          before an upgrade: whether the other servers are new enough
    link           one connection that is opened again whenever it ends
    pool           connections for streams of bytes, kept for a while
    tickets        a client's pool, whose connections prove a ticket from metadata
    paths          which chunk servers are far, slow or silent
    hangs          which of them hang, although their machine answers
    probes         whether large packets pass
    control_pool   one connection for requests to each server
    leader         find the metadata server that leads, and ask it
    successor      who leads now, while the leader keeps a call waiting
"""

"""One open connection.  Frames, Hello, buffers and streams are pure: bytes in, bytes out.

::

    connection       the Twisted protocol, which hands each frame to the part that it is for
    hello            the handshake, which authenticates the peer
    requests         the requests in progress, in both directions
    streams          the streams of a chunk's blocks, in both directions, with backpressure
    frames           the framing of all bytes on the wire
    buffers          a pool of receive buffers
    keepalive        pings, and the end of a silent connection
    deadlines        the timeouts of all requests, on one timer
    transport        Twisted's transport, with batched writes and a bound on what is unsent
    bulk_transport   reading and writing without copies, for the bytes of chunks
"""

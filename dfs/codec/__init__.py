"""The binary serialization of messages, records and commands.  The annotations of an attrs class say how its fields are
written:

::

    fields    the annotations, and the layout of a class that follows from them
    record    the decorator of classes of which there are many
    compile   Codec: encodes and decodes a class, by functions that are compiled at its first use
    declare   the same layout for construct, slow and plain: it parses Hello, and the tests compare Codec with it
    erasure   Reed-Solomon coding of a chunk into shards
    text      decodes the files that people keep or type, however an editor saved them

This package knows no class of dfs.
"""

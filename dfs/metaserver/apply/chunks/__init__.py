"""The rules of the state machine for chunks: which chunk servers hold their replicas and shards.

::

    chunks trims garbage   replicas, their removal, and those of files that have ended
    shards stripes         the pieces of coded chunks
    batches                small files, each recorded with its replicas at once
"""

"""What a mirror reads of its own cluster, besides the bytes of the files.

views           the clients through which the files outside buckets, and locks, are read
changed         the names that have changed since the last round, which checks and tests leave out
appended        recognises a file that has only grown
lost            recognises a file whose bytes the source has lost, and proves a copy by its recorded hashes
settings        a folder's settings, as the state keeps them
exact_settings  all settings of a bucket, and how they are set again
"""

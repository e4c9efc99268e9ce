"""The chunk server's background work: scrubbing, review of the quarantine, and compaction.

- :mod:`~dfs.chunkserver.upkeep.scrub`: read every replica now and then, to find damage early;
- :mod:`~dfs.chunkserver.upkeep.quarantine`: serve again or delete what was set aside, as metadata decides;
- :mod:`~dfs.chunkserver.upkeep.compaction`: give the space of removed small replicas back;
- :mod:`~dfs.chunkserver.upkeep.index_check`: find small replicas that an earlier release has erased and left listed.
"""

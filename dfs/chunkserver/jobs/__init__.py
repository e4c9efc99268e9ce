"""Carries out the jobs that the metadata leader sends.

- :mod:`~dfs.chunkserver.jobs.jobs`: the queue of jobs, their deadlines and results;
- :mod:`~dfs.chunkserver.jobs.worker`: copy a replica to another server, verify one;
- :mod:`~dfs.chunkserver.jobs.recode`: erasure coding: make shards, replace a lost one, prove them;
- :mod:`~dfs.chunkserver.jobs.run`: copy and rebuild many small pieces together;
- :mod:`~dfs.chunkserver.jobs.remove`: delete, trim and restore, each with its proof;
- :mod:`~dfs.chunkserver.jobs.rebuild`: what a rebuild of lost metadata asks.
"""

"""Tests of :mod:`dfs.serve.forks`."""

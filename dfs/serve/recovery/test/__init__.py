"""Tests of :mod:`dfs.serve.recovery`."""

"""Tests of dfs.serve."""

"""Tests of dfs.health."""

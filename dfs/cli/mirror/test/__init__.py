"""Tests of dfs.cli.mirror."""

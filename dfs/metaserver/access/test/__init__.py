"""Tests of dfs.metaserver.access."""

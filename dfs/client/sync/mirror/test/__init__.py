"""Tests of dfs.client.sync.mirror."""

"""Tests of dfs.client.sync."""

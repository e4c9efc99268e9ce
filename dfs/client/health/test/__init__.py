"""Tests of dfs.client.health."""

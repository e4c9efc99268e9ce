"""Tests of dfs.client.backup.repository."""

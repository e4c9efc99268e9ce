"""Tests of dfs.client.backup."""

"""Tests of dfs.gateway.spread."""

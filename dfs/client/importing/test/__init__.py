"""Tests of `dfs import`."""

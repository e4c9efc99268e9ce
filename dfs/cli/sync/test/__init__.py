"""Tests of `dfs sync`."""

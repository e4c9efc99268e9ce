"""Tests of `dfs serve` that need no servers; whole machines are in dfs/test/functional."""

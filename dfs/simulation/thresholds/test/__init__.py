"""Tests of dfs.simulation.thresholds."""

"""Tests of dfs.simulation.serve."""

"""Tests of a folder as the target of a mirror."""

"""Tests of the judge of rights."""

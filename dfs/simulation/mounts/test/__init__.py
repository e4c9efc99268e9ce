"""Tests of the simulation of mounts."""

"""Tests of the gate for erasing."""

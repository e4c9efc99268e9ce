"""Checks that the work of an operation is in proportion to its request and its answer, and not to what is stored.

A seed draws a shape of stored files.  Each operation runs on it, the shape grows tenfold, and each runs again.
The cluster is simulated, and the work is counted, not timed.

shapes           what is stored
operations       what each front end does with it, and how its cost may grow
costs            counts rows, requests and memory, and compares two costs
test_proportion  a test for each shape
test_edits       the same for edits: in a larger file, and for each changed byte
test_reading     reading an edited file, beside a fresh one
"""

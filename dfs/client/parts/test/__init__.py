"""test: see the docstrings of the modules."""

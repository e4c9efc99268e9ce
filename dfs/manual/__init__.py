"""The manual as it is installed, for `dfs manual` and the console (doc/adr/manual.md).

pages    finds the pages, and the sections of a page
files/   only in a wheel: copies of doc/ and CHANGELOG.md
"""

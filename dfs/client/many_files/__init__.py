"""Transfers of many files at once.

trees        ``fs.trees``: whole folders
many         moves their files
in_flight    bounds how many move at once
local_names  finds the names that a local disk takes for one
walk         finds the files of a local folder
"""

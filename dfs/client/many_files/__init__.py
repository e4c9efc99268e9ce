"""Transfers of many files at once.

trees      ``fs.trees``: whole folders
many       moves their files
in_flight  bounds how many move at once
walk       finds the files of a local folder
"""

"""What a large cluster costs over the years, counted without storing its bytes or waiting for its days.

phantoms   objects that have rows in the tables and in the saved indexes, but no bytes
segments   what segments without bytes cost a chunk server's memory and reactor
space      what replacing small objects costs a nearly full disk
stand_in   the `dfs` command with disks that answer for phantoms, and with counters
"""

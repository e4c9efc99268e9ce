"""Keeps a machine of `dfs serve` on the right branch of the metadata, and reports the other branches.

The table in doc/consistency.md says what is promised after one rollback, clone or recovery, and after several.  The
reasons are in doc/adr/lineage.md.

::

    branch_tracker    keeps the machine on the right branch
    local_branches    the branches on its disks
    branch_search     asks for those on other machines
    leaders           which of the leaders that answer is its own (pure)
    rollback          which members may start after some were put back (pure)
    member_starts     lets those start
    fork_evidence     reports to leaders the changes that they lack
    set_aside         what becomes of the folder of a former member
    split_brain       finds a machine that serves by itself
"""

"""Brings the metadata back when no majority of its members is left: `--recover`, failover and `--read-only`.

The table in doc/consistency.md says what is promised after one rollback, clone or recovery, and after several.  The
reasons are in doc/adr/lineage.md.

::

    recover           `--recover`: whether it is needed, and from which states
    owner_choice      `--recover --from`: the owner ends a fork
    bases             which member or backup is the base (pure)
    drafts            loads that base, or the next one if it is damaged
    new_member        runs a restore on this machine's disks
    restore           makes the only member from another one, or from a backup
    requests          how `--recover` and `dfs meta discard` reach a `dfs serve` that runs
    survivors         the stopped members; one of a pair goes on by itself (failover)
    lost_tables       when no member has tables, has them made anew if that loses nothing
    read_only         serves a copy of a member and the chunks, and changes nothing
"""

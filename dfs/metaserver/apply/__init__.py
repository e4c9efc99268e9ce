"""The replicated state machine: what each committed entry of the log does to the tables, the same at every member.

::

    machine       entries in, answers out, one store transaction for a run of them
    table         every command with its code, its feature level and its rule
    commands      their fields
    answers       what a command is answered with, as it is remembered
    sessions      answers of each client: a command said again is answered as before
    checkpoints   hashes of the state at agreed indexes, to be compared between members

The rules, by what they are about; each gets a Transaction and a command, and returns an answer or refuses::

    uploads commit batches ranges multipart   how a file is written
    files rename trash folders                copies and properties; renames; deletes and restores; removal and expiry
    names past extents                        the one place where names change; files without a name; shared bytes
    snapshots versions locks feed             the past of a folder
    mirrors                                   how far a copy in another place is
    quota settings                            what holds for a top folder
    following                                 whose redundancy moved and shared bytes have
    chunks shards stripes trims garbage       replicas, and the shards of coded chunks
    nodes users events clock history rebuild  the cluster
    notify space                              who is told of problems; how much space was used when

The sentence of a refusal is remembered in the tables.  Other words would give other members another state hash, so a
sentence that was released stays as it is.
"""

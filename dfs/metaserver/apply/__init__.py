"""The replicated state machine: what each committed entry of the log does to the tables, the same at every member.

::

    machine       entries in, answers out, one store transaction for a run of them
    table         every command with its code, its feature level and its rule
    commands      their fields
    answers       what a command is answered with, as it is remembered
    sessions      answers of each client: a retried command is answered as before
    walks         marks on files, and the positions of the leader's walks
    effects       what each change has done, which a fork shows
    audit         the audit log's record of each change, stored in the same transaction
    in_fork       which commands are allowed while a fork is unresolved
    checkpoints   hashes of the state at agreed indexes, to be compared between members

The rules, by what they are about; each gets a Transaction and a command, and returns an answer or refuses::

    files/        files, their names and their past
    chunks/       replicas and shards
    cluster/      chunk servers, users, time

The message of a refusal is remembered in the tables.  Another wording would give other members another state hash, so a
message that was released stays as it is.
"""

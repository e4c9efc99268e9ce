"""The replicated state machine: what each committed entry of the log does to the tables, the same at every member.

::

    machine       entries in, answers out, one store transaction for a run of them
    table         every command with its code, its feature level and its rule
    commands      their fields
    answers       what a command is answered with, as it is remembered
    sessions      answers of each client: a command said again is answered as before
    checkpoints   hashes of the state at agreed indexes, to be compared between members
    quoting       names in remembered sentences

The rules, by what they are about; each gets a Transaction and a command, and returns an answer or refuses::

    uploads   chunks   files   folders   extents   batches   nodes   garbage   trims   events   history   rebuild
    ranges   multipart   users
"""

"""The metadata tables: their schema and records, and the queries that read them.

::

    schema        every table, declared once
    table         what a table is: its keys, and reading it
    records       what the rows hold, and its bytes
    name_row      the row of a name, with a copy of its file's record
    queries       reading for requests and for the leader
    paging        when a page of a listing ends
    folders       reading settings, usage and renames
    expiry        reading rules of expiry; which files are too old
    multipart     reading multipart uploads, parts and recipes
    extents       the pieces of a flat list or of a tree
    merges        which pieces of a file its next append or edit merges
    survival      how many lost disks and machines stored bytes survive
    audit         reading the audit log of changes
    accounts      users and their keys in memory
    bucket_denials  the Deny statements of bucket policies in memory
    principals    what named policies give a user, and leave to a key
    moving        hides a folder from readers while it is half moved
    visible       reading for the check of rights: names of file ids, listings within prefixes
    reach         reading only the part of the history that a user may see
    history       reading the past: moments, versions, snapshots, the feed
    trash         listing the trash, in three orders
    clock         how far the wall clock is believed: times of moments, ages, a clock that is plainly wrong
    mirrors       reading mirrors and their lag
    mirror_turns  mirrors whose disks take turns at one folder
    unprotected   the buckets that have no finished backup
    subscriptions reading the rules of bucket notifications, and what waits for each target
    import_notes  reading what `dfs import` remembers
    policies      which folder's redundancy the bytes of a file follow
    conversions   reading which chunks differ from the scheme of their folder
    walks         reading where the leader's walks go on, and which files are marked for it
    space         reading what holds the space: the past of folders, unfinished uploads
    stored_bytes  reading how many bytes the names, the versions, the history and the trash hold
    quoting       names in remembered messages
    survey        all files with their chunks, page by page
    census        all chunks, counted by which losses they survive
    overlay       changes of one run of entries over what the store holds
    recent        records that were lately written or read, for lookups on the reactor
    touched       the top folders that were lately changed, for the leader's agenda
    replica_sums  sums of each node's replicas in memory, for inventories
    transaction   typed reading and writing for the rules of dfs.metaserver.apply
    raft_snapshot the whole as a stream, and its replacement
    scrub         the comparison of all records with their hash, while they change
    metadata_backups  which backups of the whole there are, and when the next is due
"""

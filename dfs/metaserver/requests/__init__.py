"""The request handlers of a metadata server.  Each module has a class whose methods answer one request each.

The file system::

    service.py          passes each request to its method
    handlers.py         finds that method by its signature
    uploads.py          writers: create, resume, place, commit, delete, rename; single files and batches
    files.py            readers: find, list, open
    chunk_servers.py    chunk servers register and send heartbeats
    job_results.py      how their jobs ended
    inventories.py      what they hold (anti-entropy)
    damage.py           damaged replicas, disks in trouble, quarantine
    lost_chunks.py      no upload is acknowledged after one of its chunks was lost
    full_disks.py       the errors for full disks; space_use.py: what holds the space
    free_space.py       how many bytes of new files fit
    reserved.py         uploads of files with reserved ids, which take one log entry
    short_circuit.py    the short circuits to chunk servers in this process, for clients on this machine
    folders.py          folders: remove, rename, usage, quota, expiry
    nodes.py            operators: chunk servers, rebalancing, redundancy, events
    members.py          operators: metadata members
    status.py           `dfs status`; answered by any member at any time
    explain.py          why a chunk is not healed yet

The features that are built on it::

    history.py          the past: moments, snapshots, versions, locks, the feed
    purging.py          a file leaves the trash early, with its stand-ins
    mirrors.py          copies of folders in other places
    mirror_targets.py   their stored targets, and the machines that run and test them
    policies.py         the redundancy of folders
    multipart.py        multipart uploads; recipes of composed files
    safety.py           what the files survive; the labels of disks
    claims.py           the locks of mounts
    mounts.py           monitoring: the files that mounts could not store
    metrics.py          monitoring: counters, gateways, the overview of the console
    notify.py           targets of notifications, and the gateway that sends them
    metadata_backups.py  operators: backups of the metadata
    forks.py            the lineage, evidence of a fork, and the end of a fork
    machines.py         invitations, and the certificate authority
    sign_on.py          temporary keys, and OpenID Connect providers
    users.py            operators: users, their keys, protection; signing keys for gateways
    rights.py           why a request is refused; the audit log
    at_rest.py          operators: only encrypted disks are admitted
    keys.py             tickets for chunk servers; how a new cluster key spreads
"""

"""Who may do what.

::

    noise        the key exchange in Hello, and the cipher of sealed frames
    credentials  what a dialer proves in Hello; sessions
    logins       a user's login, and its S3 secret
    session_tokens  what a temporary key is, and its secret
    ring         the cluster's keys as one value, and the steps of a rotation
    ring_store   where a node keeps a ring that is newer than its key file
    keys         the key file; the MACs of tickets, of grants and of orders to remove a replica
    sealing      a key file that is sealed with a disk key
    backup_keys  the key under which a backup holds the users
    authority    the cluster's certificate authority
    labels       the name of a file under the MAC of the grant to write it
"""

"""Authentication and encryption: keys, logins, tokens and signatures.

::

    noise           the key exchange in Hello, and the cipher of encrypted frames
    credentials     the secret that a dialer proves in Hello; sessions
    logins          a user's login, and its S3 secret
    session_tokens  the token of a temporary key, and its secret
    ring            the cluster's keys as one value, and the steps of a key rotation
    ring_store      stores a node's ring when it is newer than its key file
    keys            the key file; the MACs of tickets, of grants and of orders to remove a replica
    partial_grants  read grants that open only a range of a content
    sealing         a key file that is encrypted with a disk key
    backup_keys     the key that encrypts the users in a backup
    mirror_keys     the key that follows from it, for the files of an encrypted backup
    age             the format of those files
    authority       the cluster's certificate authority
    labels          binds a file's name to the grant to write it
"""

"""The one judge of rights (doc/adr/iam.md).  Pure.

::

    evaluation    what a principal may do, and which statement says so
    statements    rules and permits as statements, and back; the limits of a policy; a statement in words
    conditions    their operators and keys
    actions       the names of S3's actions
    side_effects  what a request does without needing the action, so that only a Deny refuses it
"""

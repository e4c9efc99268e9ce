"""Authorization: the one place where rules and IAM policies are evaluated (doc/adr/iam.md).  Pure.

::

    evaluation    decides what a principal may do, and which statement says so
    statements    converts rules and permits to statements and back; checks and formats statements
    beginnings    when the rights of a user began
    rules         formats the rules of users
    conditions    the operators and keys of conditions
    actions       the names of S3's actions
    side_effects  the actions of a request that need no Allow, but that a Deny refuses
"""

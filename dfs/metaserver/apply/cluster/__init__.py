"""The rules about the cluster itself.

::

    nodes users        chunk servers; users and their keys
    named_policies     the policies of users and keys
    groups             users who share policies
    beginnings         when the rights of users began
    events clock       what happened, and cluster time
    founding rebuild   where file ids begin; metadata that is made anew from the chunk servers
    lineage            runs and forks
    providers          OpenID Connect providers
    notify space       who is notified of problems; how much space was used when
"""

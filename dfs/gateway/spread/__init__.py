"""Spreads the connections of a busy gateway over further processes (doc/adr/gateway-processes.md).

The *first* gateway alone listens, reports metrics, sends notifications and signs people in.  A *further* one serves the
connections that the first hands to it.  `dfs serve` starts and stops those as the first asks in the
:mod:`ledger <dfs.runtime.ledger>`.

balance  how many processes are in use, and which one gets a connection
link     what the first and a further gateway send to each other
first    the part of the first gateway
further  the part of a further one
"""

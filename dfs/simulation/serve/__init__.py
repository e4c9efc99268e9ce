"""`dfs serve` on simulated machines: the real steward, recovery and servers, on drives that come and go.

::

    drives     a drive, and the operating system of a machine with its mount points
    launcher   runs each server as a simulated host on its drive
    machines   a machine that boots, serves, and loses power
    ledger     which acknowledged changes must be there
    owner      what the owner types and sees
    events     what can happen
    images     what can bring the past back
    hunt       draws the events of a seed, and checks the end
"""

"""`dfs serve` on simulated machines: its real decisions, recovery and servers, on drives that come and go.

::

    drives     a drive, and the operating system of a machine with its mount points
    launcher   runs each server as a simulated host on its drive
    runners    stands in for the processes of mirrors
    machines   a machine that boots, serves, and loses power
    switch     the links between the machines, which can be cut
    changes    what was acknowledged, and whether a served state shows it
    holdings   which pieces and entries lie on a drive
    ledger     checks that only an event takes the last piece or entry away
    served     checks that no machine steps back from what it has served
    indexes    checks that the replicas which a chunk server lists are on its drive
    sites      checks that the loss of a site is survived as status says
    redundancy checks that present files have their redundancy at rest
    space      compares the figures of space with the drives, and says when the trash may end early
    owner      what the owner types and sees
    open_files the owner's programs, which edit, append, copy and keep files open
    events     the faults and actions that a seed draws
    vpn        the event of a VPN that goes down, without which a machine must reach its own servers
    slowness   the event of a slow drive, which must slow nobody
    reboots    the orderly reboot, which the other machines must hardly notice
    ageing     events that cross the small thresholds
    images     events that bring an older state back
    unequal    checks a cluster with small drives, a small machine or a witness
    mix        what a seed draws before it begins
    rest       the owner follows the advice until the cluster is at rest
    clones     the owner tries a clone, and unplugs it
    mirrors    checks that one machine runs a mirror, and that another takes it over
    decisions  counts the reasons for which the product erases or chooses
    hunt       runs the steps of a seed, and checks the end
"""

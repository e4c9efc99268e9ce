"""Two clusters and the real mirror between them, under faults and wrong clocks.

::

    sites      the clusters, their users' machines and the mirror's process; what goes wrong with them
    clocks     wall clocks that are wrong for a while
    moments    checks that a time keeps its meaning, and that health reports a wrong clock
    ages       checks that nothing ends before its age, and that all ends
    folder     the mirrored folder: its changes, and every state that it had
    events     what the folder's users do, and what the guard must hold back
    losses     the source loses a file: its copy must stay, and must mend it
    damage     the target loses a file: the weekly test must find that
    backup     destroys the source or puts it back, and checks what the target gives back
    buckets    a mirror of all buckets, which come and go, and its restore
    usb        a socket in which disks are plugged in and pulled
    removable  a backup on two such disks, and what its owner does
    timeline   every state that the files of that backup had, and the rules for a restore
    restores   restores and tests that backup at any moment, and checks its promises
    hunt       draws the events of a seed
"""

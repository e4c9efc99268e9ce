"""The laboratory: a real cluster on five hosts whose links are slow, lossy, far or gone.  Needs root, cc and iproute2.

network.py           the hosts, which are network namespaces without a way out, and their links
switch.c             the switch between them
cluster.py           the servers on them, and their client
case.py              the base of tests that run `dfs serve` on these hosts
disks.py             a file system on a loop device, and what can happen to it
spinning.py          an emulated spinning disk, with its knobs and counters
spinning.c           the drive under it
refill.py            how fast healing fills such a disk
full_disks.py        `dfs serve` on small loop devices, and the ways to fill them
slow_disks.py        `python -m bench.lab.slow_disks`: `dfs serve` on disks that stall, sleep or are slow
reboots.py           `python -m bench.lab.reboots`: three machines are rebooted in turn under a writer
engine.py            the base of tests on a real Docker engine
kubernetes.py        `make kubernetes`: the chart on a real kubelet
move.py              a real MinIO is moved into dfs on the same disks
test_accidents.py    `make lab`: the accidents as tests
test_disks.py        `make lab`: disks that are shut down, unmounted, read-only, frozen or full
test_full_disks.py   `make lab`: full disks never stop a cluster
test_holes.py        `make lab`: removed records give their space back on full ext4, XFS and btrfs
test_install.py      `make lab`: `dfs serve --install` under a real systemd, in a container
test_slow_disks.py   `make lab`: stalls cause no election, idle disks rest, and a slow disk is avoided
test_spinning.py     `make lab`: the emulated disk itself
test_stolen_disk.py  `make lab`: a search of the raw image of a plain and an encrypted disk
test_usb.py          `make lab`: a backup to a USB disk with ext4 or exFAT that is pulled during a round

The first line of each other test_*.py says what it tests.
"""

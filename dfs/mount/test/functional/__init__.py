"""The mount on real processes.  bench/mount/old_kernel.py runs most of them on an older Linux too."""

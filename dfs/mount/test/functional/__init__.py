"""The mount on real processes.  bench/mount/old_kernel.py runs these tests on an older Linux too."""

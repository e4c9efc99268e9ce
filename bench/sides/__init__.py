"""The systems that the benchmarks compare, each started through dfs.test.harness.

side       what they share, and the network namespace that they run in
serve      `dfs serve`
minio, seaweedfs, garage, moosefs   the others, and how each is set up
second_machine   has their mounts, behind a gigabit link
"""

"""`dfs import`: brings buckets with their versions and settings, and users, from another S3 service.

doc/adr/import.md has the design.  Like a sync, it prints and parses nothing.

options   what is asked for, and what the caller is told
run       one run: survey, copy, compare
bucket    those three steps for one bucket
room      whether it fits
transient the disks that a move must not fill
record    what a folder remembers of its import
listing   what the source says about versions
source    the requests for that
plan      what one name needs, or why it is in conflict
versions  one pass over the names of a bucket
move      the passes that also erase at the source
eraser    the requests for that
in_flight the uploads that are under way at the source
settings  reads the settings of a bucket at the source
proxies   the policies that need --trusted-proxy
users     users, keys and policies
iam_export
          reads MinIO's export of those
"""

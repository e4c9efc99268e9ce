"""A folder of this machine, such as one on a USB disk, as the target of a mirror.

The folder answers the operations of an S3 service that keeps versions.  So a mirror treats it as a bucket.  It is
called a *directory* in the code, because a *folder* is one of a cluster.

service     runs the calls on one thread, lets go of the disk between rounds, and explains its errors
operations  the operations of S3, with their parameters and answers
store       the files: how they are replaced safely, and how their past is kept and removed
tree        reads the directories, and finds the bytes of each version
index       the file in each directory that has the records and versions of its files
names       the name under which a file lies on the disk
spelling    the bytes of that name: UTF-8 in every locale
uploads     long files, which arrive in parts
volume      the mark by which the disk is recognised, and how a new one is prepared
drives      holds a mounted directory, so that no write can reach its empty mount point

doc/adr/folder-target.md has the design, and doc/internals/formats.md the layout.
"""

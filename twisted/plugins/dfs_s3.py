"""Registers ``twistd dfs-s3``, an S3 gateway.  dfs.gateway.tap does the rest."""

from twisted.application.service import ServiceMaker

dfs_s3 = ServiceMaker("dfs-s3", "dfs.gateway.tap", "The S3 gateway of the distributed file system.", "dfs-s3")

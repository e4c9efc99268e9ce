"""`dfs serve` with very many objects.

objects   real objects through S3, beside MinIO; `python -m bench.scale` runs it
tables    the jobs of a cluster beside tables with 20 million files
trash     the undo of a million deleted files
"""

"""Files that are made of parts of others.

multipart  multipart uploads, copies and compositions
merges     an append replaces the small pieces of its file by one
recipes    stores what a rebuild needs to know of them
"""

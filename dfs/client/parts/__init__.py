"""Files that are made of parts of others.

multipart  multipart uploads, copies and compositions
recipes    stores what a rebuild needs to know of them
"""

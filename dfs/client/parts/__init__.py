"""Files that are made of parts of others.

multipart  multipart uploads, copies and compositions
edits      new versions of a file that share its unchanged bytes
lost_chunks  an edit that overwrites a lost chunk stores the rest of its content
sharing    whether a copy may share bytes that its program has asked to copy
merges     an append replaces the small pieces of its file by one
recipes    stores what a rebuild needs to know of them
"""

"""Uploads by a browser's form, which S3 calls POST Object.

upload   the operation
data     reads a ``multipart/form-data`` body as it arrives
policy   the signed conditions that a form must meet
"""

"""The path of these classes in version 0.1, for programs that import them from here."""

from dfs.protocol.messages import (
    ChunkInfo,
    ChunkServerInfo,
    FileInfo,
    MetaMember,
    Replica,
    Status,
    SurveyedChunk,
    SurveyedNode,
)

__all__ = [
    "ChunkInfo",
    "ChunkServerInfo",
    "FileInfo",
    "MetaMember",
    "Replica",
    "Status",
    "SurveyedChunk",
    "SurveyedNode",
]

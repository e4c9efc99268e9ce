"""The path of this class up to version 0.5.0, for programs that compare ``NodeInfo.fullness`` with it."""

from dfs.disk.watermarks import Fullness

__all__ = ["Fullness"]

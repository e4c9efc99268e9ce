"""A former path of these classes, for programs that import them from here."""

from dfs.client.results import Ended, Pair

__all__ = ["Ended", "Pair"]

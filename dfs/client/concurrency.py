"""The path of this class in version 0.5, whose ``ClientOptions`` told programs to import it from here."""

from dfs.runtime.byte_semaphore import ByteSemaphore

__all__ = ["ByteSemaphore"]

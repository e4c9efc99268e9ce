"""Clean-up after a block of a coroutine, which the garbage collector must not run.

When a simulated process is killed, the collector closes its coroutines, in any order and at any later time.  That
runs their ``finally`` blocks.  One that fires or cancels a Deferred would resume another coroutine of the dead process,
which may be closed already.
"""

from collections.abc import Awaitable, Callable


class Afterwards:
    """A context that calls ``cleanup`` as ``finally`` would, unless the coroutine is being closed."""

    def __init__(self, cleanup: Callable[[], object]) -> None:
        self._cleanup = cleanup

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is not GeneratorExit:
            self._cleanup()


class AsyncAfterwards:
    """The same for a ``cleanup`` that must be awaited."""

    def __init__(self, cleanup: Callable[[], Awaitable[object]]) -> None:
        self._cleanup = cleanup

    async def __aenter__(self) -> None:
        pass

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is not GeneratorExit:
            await self._cleanup()

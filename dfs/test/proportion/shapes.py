"""The shapes of stored files.  Each lies in the bucket ``box``, and grows in one direction."""

from dfs.protocol.messages import Source
from dfs.runtime.concurrency import gather

FOLDER = "box/shape/"
AT_ONCE = 50


class Shape:
    """``size`` is how far it has grown, and ``sample`` is the name of one of its files."""

    first_sizes = range(20, 30)

    def __init__(self, fs, random):
        self.fs = fs
        self.first_size = random.choice(self.first_sizes)
        self.content = random.randbytes(random.randrange(20, 100))
        self.stem = random.choice(["file", "IMG_", "a.b-"])
        self.size = 0
        self.sample = f"{FOLDER}0/{self.stem}"

    async def begin(self):
        """Store what does not grow."""
        await self.store([self.sample])

    async def grow(self, size):
        await self.store([self.name(number) for number in range(self.size, size)])
        self.size = size

    def name(self, number):
        raise NotImplementedError

    async def store(self, names):
        reactor = self.fs._context.runtime.reactor
        for start in range(0, len(names), AT_ONCE):
            batch = names[start : start + AT_ONCE]
            await gather(reactor, [self.fs.upload(self.content, name, replace=True) for name in batch])


class Flat(Shape):
    """Many files in one folder."""

    def name(self, number):
        return f"{FOLDER}{self.stem}{number:04}"


class Nested(Shape):
    """Many subfolders with one file each."""

    def name(self, number):
        return f"{FOLDER}upload-{number:04}/{self.stem}"


class Buckets(Shape):
    """Many other buckets."""

    def name(self, number):
        return f"bucket-{number:04}/{self.stem}"


class Deep(Shape):
    """A few files below many levels of folders."""

    first_sizes = range(100, 120)
    FILES = 10

    async def grow(self, size):
        for name in self._names():
            await self.fs.delete(name)
        self.size = size
        await self.store(self._names())
        self.sample = self._names()[0]

    async def begin(self):
        await self.store(self._names())

    def _names(self):
        return [f"{FOLDER}{number}/{'d/' * self.size}{self.stem}" for number in range(self.FILES)]


class Versions(Shape):
    """Many S3 versions of one name.  From the start they are more than the console shows."""

    first_sizes = range(55, 60)

    async def begin(self):
        await self.fs.versions.enable("box/")

    def name(self, number):
        return self.sample


class Pieces(Shape):
    """One file that was joined from many ranges, as appends and edits leave it."""

    SOURCE = "box/source"

    async def begin(self):
        await self.store([self.SOURCE])

    async def grow(self, size):
        self.size = size
        await self.fs.compose([Source(self.SOURCE, offset=1)] * size, self.sample, replace=True)

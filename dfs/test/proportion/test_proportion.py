"""No operation costs more than its request and its answer explain, whatever is stored."""

import os
from functools import partial
from random import Random

from dfs.gateway.test.simulated import GatewayCase
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.test.marks import slow
from dfs.test.proportion import operations, shapes
from dfs.test.proportion.costs import FACTOR, Meter, excesses

SEED = int(os.environ.get("DFS_SHAPES_SEED", "1"))
REST = 1.5  # seconds after which caches have expired and queues are empty
FRONT_ENDS = (
    operations.Python, operations.S3, operations.Console, operations.Fsspec, operations.Mount, operations.Backup,
)  # fmt: skip


@slow
class ProportionTests(GatewayCase):
    settings = ClusterSettings(
        meta_nodes=1,
        chunk_servers=1,
        tick=0.5,
        heartbeat_interval=5.0,
        suspect_after=15.0,
        dead_after=30.0,
        keep_deleted=3600.0,
        scrub_period=86_400.0,
        scrubs_tables=False,
    )

    def finish(self, change):
        """Make a change, and wait for the work that it leaves to the background."""
        change()
        self.cluster.world.run(REST)

    def costs(self, meter, front_ends):
        found = {}
        for front_end in front_ends:
            for name, work, mark in front_end.operations():
                self.cluster.world.run(REST)
                cost = meter.measure(work if mark.is_read else partial(self.finish, work), with_memory=mark.is_read)
                found[f"{type(front_end).__name__}.{name}", mark] = cost
        return found

    def check(self, kind):
        shape = kind(self.fs, Random(f"{SEED} {kind.__name__}"))
        self.cluster.run(self.fs.folders.set_redundancy("", "1"))
        self.cluster.run(shape.begin())
        self.cluster.run(shape.grow(2))
        front_ends = [each(self, shape) for each in FRONT_ENDS]
        for front_end in front_ends:
            for _, work, mark in front_end.operations():
                if mark.is_read:
                    work()  # so that imports and connections are not counted

        meter = Meter(self)
        self.cluster.run(shape.grow(shape.first_size))
        small = self.costs(meter, front_ends)
        self.cluster.run(shape.grow(FACTOR * shape.first_size))
        large = self.costs(meter, front_ends)

        faults = [
            f"{name}: {excess}"
            for (name, mark), cost in small.items()
            for excess in excesses(cost, large[name, mark], mark.growth(shape))
        ]
        if faults:
            self.fail("\n".join([f"from size {shape.first_size} to {shape.size}, with seed {SEED}:", *faults]))

    def test_flat(self):
        """The files of a folder cost only the operations that show or change them."""
        self.check(shapes.Flat)

    def test_nested(self):
        """The subfolders of a folder cost only the operations that show or change them."""
        self.check(shapes.Nested)

    def test_deep(self):
        """A deep name costs no more than its length, and no operation runs out of stack."""
        self.check(shapes.Deep)

    def test_versions(self):
        """Older versions cost nothing where they are not shown."""
        self.check(shapes.Versions)

    def test_pieces(self):
        """The pieces of a file cost only the operations that read or copy it."""
        self.check(shapes.Pieces)

    def test_buckets(self):
        """Other buckets cost nothing, and a list of them takes no request for each."""
        self.check(shapes.Buckets)

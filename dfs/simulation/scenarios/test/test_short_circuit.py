"""Shared memory and the files of chunk servers, for a client on their machine in a simulated cluster."""

import weakref
from contextlib import closing

from attrs import evolve
from twisted.internet.defer import Deferred, DeferredList

from dfs.chunkserver.short_circuit import KEEP_MAPPED
from dfs.client.many_files.many import Pair
from dfs.client.small import transfer
from dfs.client.upload import shared
from dfs.protocol.errors import FileExists
from dfs.protocol.messages import StoreFiles
from dfs.simulation.scenarios import short_circuit
from dfs.simulation.scenarios.coded_batches import MEDIUM, put_all, warmed
from dfs.simulation.scenarios.coded_uploads import delete_all, forms
from dfs.simulation.scenarios.coding import findings
from dfs.simulation.scenarios.scenario import Scenario, run_scenario
from dfs.simulation.scenarios.small_files import leadership
from dfs.simulation.scenarios.test.case import SEED, ScenarioCase


class ShortCircuitScenarios(ScenarioCase):
    def test_disk_key(self):
        """The same on encrypted disks (S83)."""
        self.play("S83", "files of every length take the short ways", encrypted=True)

    def test_own_files(self):
        """The same without segments (S83)."""
        self.play("S83", "files of every length take the short ways", segments=False)

    def test_faults_of_batches(self):
        """What a batch of shards survives over sockets, it survives in shared memory (S68)."""
        for name in (
            "a disk is away for a batch of shards",
            "two coded files want one name",
            "the scheme changes under a batch of shards",
            "the answer for a batch of shards is lost",
            "a server is killed under a batch of shards",
            "the leader is killed under a batch of shards",
            "a rebuild from a batch of shards",
        ):
            self.play("S68", name, short_circuit=True)

    def test_memory_changes_after_the_proof(self):
        """A byte that changes once its shard is proven fails its CRC at the server (S83)."""
        code, spoilt = shared.code, []

        def then_spoil(body, *arguments):
            sha256, made = code(body, *arguments)
            spoilt.append(made)
            made[-1].blocks[0].pieces[0][7] ^= 1
            return sha256, made

        self.patch(shared, "code", then_spoil)
        self.run_script(short_circuit.beside)
        self.assertEqual(len(spoilt), 1)

    def test_small_file_changes_after_its_hash(self):
        """No server hashes a small file in shared memory, but its CRC finds a byte that has changed (S83)."""
        describe, spoilt = transfer.as_copy, []

        def then_spoil(slot, *arguments):
            chunk = describe(slot, *arguments)
            spoilt.append(chunk)
            slot.view[7] ^= 1
            return chunk

        async def script(env):
            _, client = await warmed(env)
            self.patch(transfer, "as_copy", then_spoil)
            await put_all(env, client, [4096], "d/spoilt/")
            self.assertFalse(await findings(env))
            await env.check_readable()

        self.run_script(script)
        self.assertEqual(len(spoilt), 1)

    def test_stays_mapped(self):
        """The servers keep a view of the writer's memory between two puts, and none at rest."""

        async def script(env):
            _, client = await warmed(env)
            machine, views = env.cluster.machine, []
            map_memory = machine.map_memory

            def watched(address):
                views.append(weakref.ref(view := map_memory(address)))
                return view

            self.patch(machine, "map_memory", watched)
            await put_all(env, client, [4096], "d/mapped/")
            self.assertEqual([view() is not None for view in views], [True] * 3)
            await env.sleep(KEEP_MAPPED)
            self.assertEqual([view() for view in views], [None] * 3)

        self.run_script(script)

    def test_tree(self):
        """The coded medium files of a tree share log entries, and come back from the servers' files, or over sockets
        while a server is dead.
        """

        async def script(env):
            client = await short_circuit.beside(env)
            database = (await leadership(env)).services.database
            disk, ended = client._context.disk, []
            contents = {str(number): env.content(MEDIUM + number) for number in range(16)}
            disk.make_folders("/tree")
            for name, content in contents.items():
                with closing(disk.open(f"/tree/{name}", True)) as file:
                    file.pwrite([content], 0)

            before = database.applied
            await client.trees.upload([Pair(f"/tree/{name}", f"d/tree/{name}") for name in contents], ended.append)
            self.assertLess(database.applied - before, 8)
            env.stored |= {f"d/tree/{name}": content for name, content in contents.items()}
            self.assertEqual(await forms(client, "d/tree/0"), "s")

            async def download(out):
                await client.trees.download("d/tree", out, ended.append, real_path=str)
                for name, content in contents.items():
                    with closing(disk.open(f"{out}/{name}", writable=False)) as file:
                        self.assertEqual(file.pread(2 * MEDIUM, 0), content)

            opened = env.cluster.machine.opened
            await download("/beside")
            self.assertGreater(env.cluster.machine.opened, opened)
            (chunk,) = [chunk async for chunk in client.chunks(await client.stat("d/tree/0"))]
            env.cluster.chunks[chunk.holders[0].node].crash()
            await download("/degraded")
            self.assertEqual([end.error for end in ended], [None] * 48)
            env.cluster.start()

        self.run_script(script)

    def run_script(self, script):
        self.assertEqual(run_scenario(Scenario("S83", "", script, short_circuit.ONE_MACHINE), SEED).violations, ())

    def test_asked_again(self):
        """A request whose answer was lost gets its first answer, even if the memory cannot be read any more (S26)."""

        async def script(env):
            _, client = await warmed(env)
            call, answers = client._context.caller.call, []

            async def twice(request, *arguments, **options):
                answer = await call(request, *arguments, **options)
                if isinstance(request, StoreFiles):
                    again = [await call(each) for each in (request, evolve(request, memory="gone"))]
                    answers.append({each.ids for each in (answer, *again)})
                return answer

            self.patch(client._context.caller, "call", lambda *a, **o: Deferred.fromCoroutine(twice(*a, **o)))
            await put_all(env, client, [MEDIUM, 100], "d/twice/")
            self.assertEqual([[all(ids) for ids in each] for each in answers], [[True], [True]])
            await env.check_readable()

        self.run_script(script)

    def test_name_is_taken_meanwhile(self):
        """Of two files for one name the second is refused, and leaves neither an upload nor a replica (S46)."""

        async def script(env):
            _, client = await warmed(env)
            for name, content in ("d/small", b"first"), ("d/medium", env.content(MEDIUM)), ("d/empty", b""):
                env.stored[name] = content
                uploads = [Deferred.fromCoroutine(client.upload(content, name)) for _ in range(2)]
                (is_stored, _), (_, failure) = sorted(await DeferredList(uploads, consumeErrors=True), key=is_failed)
                self.assertEqual((is_stored, failure.type), (True, FileExists))
            await env.check_readable()
            await delete_all(env)

        def is_failed(outcome):
            return not outcome[0]

        self.run_script(script)

"""What the simulated owner does about a disk that is there twice.  Of the two ways in the manual's "A disk and its
clone" it takes the one that works on several machines.
"""

import re
from contextlib import suppress

from dfs.client.errors import DFSError
from dfs.health import Health
from dfs.serve.labels import KEPT_CLONE, TRY_CLONE
from dfs.simulation.serve.changes import StoredFile
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Owner

SERVED_FOLDER = re.compile(r"is a clone or a second mount of (\S+) and is not used")
REPAIR_SECONDS = 3 * DEAD_AFTER


def unused_clones(machine: ServedMachine) -> list[str]:
    return [clone.path for clone in machine.state.unused_clones()] if machine.state else []


async def remove_clones(owner: Owner, machine: ServedMachine, health: Health) -> None:
    """Unplug the machine's unused clones.  If files cannot be read, try each of them first, as status says.

    What only a clone holds may go with it only if it was downloaded, or status has warned of another branch.
    """
    messages = {path: _message_about(machine, path, health) for path in unused_clones(machine)}
    downloaded: set[StoredFile] = set()
    if health.can_read is False:
        readable = await _readable(owner, machine)
        for path, message in messages.items():
            if TRY_CLONE in message and (served := SERVED_FOLDER.search(message)):
                left_out = [served[1], *sorted(messages.keys() - {path})]
                downloaded |= await _download_without(owner, machine, left_out) - readable

    machine.kill()
    for path in sorted(messages, key=lambda path: KEPT_CLONE in messages[path]):
        owner.world.note(f"unplug the clone {machine.name}:{path}")
        with owner.ledger.unplugging(downloaded):
            machine.detach(path)
            if KEPT_CLONE in messages[path]:
                owner.ledger.excuse("the owner has unplugged a clone against the warning of status")
    machine.start()


def _message_about(machine: ServedMachine, path: str, health: Health) -> str:
    return " ".join(each.sentence for each in health.problems if each.subject == f"{machine.host.ip}:{path}")


async def _download_without(owner: Owner, machine: ServedMachine, left_out: list[str]) -> set[StoredFile]:
    """Serve without these folders for a while, and return the files that can be read then."""
    owner.world.note(f"the owner tries a clone on {machine.name}, without {left_out}")
    machine.kill()
    for path in left_out:
        machine.system.mounts.pop(path, None)
    machine.start()
    await owner.sleep(REPAIR_SECONDS)
    readable = await _readable(owner, machine)

    machine.kill()
    for path in left_out:
        machine.mount(path)
    return readable


async def _readable(owner: Owner, machine: ServedMachine) -> set[StoredFile]:
    """The files whose right bytes can be read on this machine."""
    found: dict[str, bytes | Exception] = {}
    with suppress(DFSError):
        async with owner.client(machine) as client:
            found = await owner.read_all(client)
    files = owner.ledger.files.values()
    return {file for file in files for name, got in found.items() if file.name in name and got == file.content}

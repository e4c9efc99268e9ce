"""Whether this process runs in the container image, where paths and addresses are not those that its owner sees."""

import os
from contextlib import suppress
from pathlib import Path

CONTAINER = "container"
POD = "pod"
INNER_ADDRESSES = "other machines cannot reach the addresses in this line: give the container `network_mode: host`"


def platform() -> str:
    """CONTAINER, POD, or "" on a machine.  The image sets DFS_CONTAINER."""
    if not os.environ.get("DFS_CONTAINER"):
        return ""
    return POD if os.environ.get("KUBERNETES_SERVICE_HOST") else CONTAINER


def has_private_network(interfaces: Path = Path("/sys/class/net")) -> bool:
    """Whether this container has a network of its own, so that only published ports lead to it.  Each interface of such
    a container is one end of a pair.  Blocks.
    """
    if platform() != CONTAINER:
        return False
    with suppress(OSError):
        others = [each for each in interfaces.iterdir() if each.name != "lo" and each.is_dir()]
        return all((each / "iflink").read_text() != (each / "ifindex").read_text() for each in others)
    return False

"""Links between members: delay, loss, doubles, overtaking, and cuts of single directions."""

from collections.abc import Callable
from random import Random

from attrs import evolve

from dfs.raft.codec import decode_message, encode_message
from dfs.raft.messages import Message
from dfs.raft.test.simulator.clock import Clock
from dfs.raft.test.simulator.plan import NetworkSettings

LATE_SHARE = 0.02
type Packet = tuple[str, str, Message]


class Network:
    """See the module.

    :ivar network_settings: how it behaves now.
    :ivar cut: directed links that lose everything, what is under way included.
    :param arrive: gets each (sender, receiver, message) that comes through.
    """

    def __init__(
        self, clock: Clock, chance: Random, network_settings: NetworkSettings, arrive: Callable[[Packet], None]
    ) -> None:
        self.network_settings = network_settings
        self.cut: set[tuple[str, str]] = set()
        self.lost = 0
        self.doubled = 0
        self._agenda = clock
        self._draw = chance.random
        self._arrive = arrive
        self._latest: dict[tuple[str, str], int] = {}

    def send(self, sender: str, to: str, message: Message) -> None:
        """Put a message on its way."""
        network_settings, draw = self.network_settings, self._draw
        if self.cut and (sender, to) in self.cut:
            return
        if network_settings.loss and draw() < network_settings.loss:
            self.lost += 1
            return
        if network_settings.encoded:
            message = decode_message(encode_message(message))
        delay = network_settings.least + int(draw() * (network_settings.spread + 1))
        if network_settings.late and draw() < LATE_SHARE:
            delay += int(draw() * network_settings.late)
        if network_settings.in_order:
            link = sender, to
            moment = max(self._agenda.now + delay, self._latest.get(link, 0))
            self._latest[link] = moment
            delay = moment - self._agenda.now
        packet = (sender, to, message)
        self._agenda.after(delay, self._deliver, packet)
        if network_settings.double and draw() < network_settings.double:
            self.doubled += 1
            self._agenda.after(
                delay + int(draw() * (network_settings.spread + network_settings.late + 1)), self._deliver, packet
            )

    def heal(self) -> None:
        """Every link is whole and quick; what is late no longer holds up what follows it."""
        self.cut.clear()
        self._latest.clear()
        self.network_settings = evolve(self.network_settings, loss=0.0, late=0, double=0.0, least=1, spread=4)

    def _deliver(self, packet: Packet) -> None:
        if not self.cut or packet[:2] not in self.cut:
            self._arrive(packet)

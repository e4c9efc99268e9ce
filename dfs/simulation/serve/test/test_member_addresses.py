"""The machines must go on finding the members: beside a clone of a disk, and after a wrong address."""

from dfs.runtime.address import parse_address
from dfs.serve.machine import Machine
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.owner import record_of
from dfs.simulation.serve.test.test_recovery import ONE, ServeCase


class MemberAddressTests(ServeCase):
    def home_with_leader(self, others):
        """Make a machine whose metadata disk has the leader, and further machines.  Returns it and the leader."""
        home = self.machine(1, has_ssd=True)
        self.machine(1)
        self.image = self.owner.take_image()  # while the data disk has a member, from which a clone can recover
        for _ in range(others - 1):
            self.machine(1)
        self.settle()
        leader = record_of(home.drives[home.metadata]).member
        self.assertEqual(self.ask(lambda client: client.membership.members()).leader, leader)
        return home, leader

    def hosts_of(self, member):
        """The hosts on which the machines look for a member."""
        return {parse_address(each.state.config.members[member]).host for each in self.owner.machines}

    def assert_all_serve(self):
        for machine in self.owner.machines:
            self.assertTrue(self.do(self.owner.store(machine, b"content")), machine.name)

    def test_clone_registers_beside_the_leader(self):
        """The other machines never look for the leader on the clone's machine."""
        home, leader = self.home_with_leader(others=2)
        for machine in self.owner.machines:
            machine.cut_power()
        stand_in = self.do(self.owner.start_stand_in(self.image.drives[home.drives[ONE]]))
        home.pull(ONE)
        for machine in self.owner.machines:
            machine.start()
        self.wait(5.0)

        hosts = set()
        for _ in range(int(3 * DEAD_AFTER)):
            self.wait(1.0)
            hosts |= self.hosts_of(leader)
        nodes = {node.name: node.address for node in self.ask(lambda client: client.operator.nodes())}
        self.assertEqual(parse_address(nodes["nasa-1"]).host, stand_in.host.ip)
        self.assertEqual(hosts, {home.host.ip})

    def lose_address(self, machine, member):
        """Make a machine look for a member on a host that is gone."""
        members = machine.state.config.members
        machine.state.update_config(members={**members, member: f"10.0.0.99:{parse_address(members[member]).port}"})

    def test_leader_is_looked_for_on_another_host(self):
        """It keeps its office, because it dials the others.  Their machines find it again."""
        home, leader = self.home_with_leader(others=2)
        for machine in self.owner.machines[1:]:
            self.lose_address(machine, leader)
        self.wait()
        self.assertEqual(self.hosts_of(leader), {home.host.ip})
        self.assert_all_serve()
        self.finish()

    def test_all_members_are_looked_for_on_another_host(self):
        """A machine without a member gets no status at all.  It finds the leader, and then the others."""
        self.home_with_leader(others=3)
        (machine,) = (each for each in self.owner.machines if not each.state.own_members)
        members = dict(machine.state.config.members)
        for member in members:
            self.lose_address(machine, member)
        self.wait()
        self.assertEqual(machine.state.config.members, members)
        self.assert_all_serve()
        self.finish()

    def test_same_port_on_two_machines(self):
        """Machines that add members at the same time may choose one port.  A member keeps it over a restart, because
        the others would not learn a new one.
        """
        _, first, second = (self.machine(1) for _ in range(3))
        port = record_of(first.drives[ONE]).member_port
        self.patch(Machine, "_member_port", lambda machine: port)
        self.ask(lambda client: client.membership.remove(record_of(second.drives[ONE]).member))
        self.settle()
        self.assertEqual(record_of(second.drives[ONE]).member_port, port)

        self.patch(Machine, "_member_port", lambda machine: port + 100)
        self.boot(second, ONE)
        self.assertEqual(record_of(second.drives[ONE]).member_port, port)
        self.finish()

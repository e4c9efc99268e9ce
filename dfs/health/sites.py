"""Computes whether the loss of a site (`dfs serve --site`) is survived, and puts that into words.  Pure.

The machines that name no site count as one site, as they do in placement.
"""

from collections import Counter
from collections.abc import Collection

from dfs.health.answer import SiteSurvival
from dfs.health.facts import Facts
from dfs.health.layout import Disk, Layout, Member, Starter
from dfs.health.words import spelled
from dfs.protocol.redundancy import Scheme, losses_survived, machines_survived


def site_survival(facts: Facts, voters: Collection[Member], needed: int) -> SiteSurvival | None:
    """Count the lost sites that are survived.  None without several sites, or if the leader has not counted by site.

    :param voters: the voting members that can be counted on.
    :param needed: how many disks an upload needs after a loss.
    """
    layout = facts.layout
    if layout.starter is not Starter.SERVE or len(layout.sites) < 2 or facts.census is None:
        return None

    working = [disk for disk in layout.disks if disk.is_working]
    counted = [group.sites for group in facts.census.groups]
    if len({disk.site for disk in working}) < 2:
        files = 0
    elif None in counted:
        return None
    else:
        files = min((each or 0 for each in counted), default=_of_scheme(facts.scheme, working))

    writable = [disk for disk in working if disk.free]
    uploads = _leaving(writable, needed) if len(writable) >= facts.write_quorum else files
    majority = sum(member.is_voter for member in layout.members) // 2 + 1
    return SiteSurvival(files, _leaving(voters, 1), min(files, uploads, _leaving(voters, majority)))


def _of_scheme(scheme: Scheme, disks: Collection[Disk]) -> int:
    if len(disks) < scheme.pieces:
        scheme = Scheme.copies(min(scheme.written_copies, len(disks)))
    return machines_survived(scheme, [*Counter(disk.site for disk in disks).values()])


def _leaving(servers: Collection[Disk | Member], needed: int) -> int:
    """How many sites can be lost at worst so that ``needed`` of these servers are left."""
    return losses_survived(Scheme(needed, 0), Counter(each.site for each in servers).values())


def site_sentence(found: SiteSurvival | None, layout: Layout) -> str:
    """Say what the loss of a site would mean, or return "" if there are not several."""
    if found is None:
        return ""
    if not found.files:
        said = "Some files would not survive the loss of a whole site."
    elif not found.names:
        said = "The list of the files would not survive the loss of a whole site."
    elif not found.without_pause:
        said = "The files survive the loss of any one site, but dfs may stop then."
    else:
        said = f"The loss of any {spelled(found.without_pause, 'site')} neither loses a file nor stops dfs."
    return f"{said} The machines without --site count as one site." if "" in layout.sites else said

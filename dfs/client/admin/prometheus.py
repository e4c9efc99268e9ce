"""A snapshot of a cluster in Prometheus' text format.  Pure.

A cluster that does not answer is a value too, ``dfs_up 0``: that is what alerts are for.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate
from typing import Any

from attrs import frozen

from dfs.client.admin.monitor import Snapshot
from dfs.health import Health
from dfs.protocol.messages import Usage
from dfs.protocol.messages.metrics import BOUNDS, Histogram, Metrics, UploadLoad

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
STATES = ("alive", "suspect", "dead", "maintenance", "draining", "drained")
NODE_FIGURES = (
    ("used", "used_bytes", "Bytes of replicas on the chunk server."),
    ("free", "free_bytes", "Bytes that writes may still use there."),
    ("chunks", "replicas", "Replicas on the chunk server."),
    ("quarantined", "quarantined_replicas", "Replicas in quarantine there."),
    ("quarantined_bytes", "quarantined_bytes", "Bytes of them."),
)
DEBT_FIGURES = (
    ("chunks", "chunks", "Chunks that lack copies."),
    ("bytes", "bytes", "Bytes that have to be copied for them."),
    ("single_copy", "single_copy_chunks", "Chunks with one live copy: alert on this."),
    ("no_copy", "lost_chunks", "Chunks without any live copy."),
)
BUCKET_FIGURES = (
    ("bytes", "bytes", "Bytes of the files in a first folder."),
    ("files", "files", "Files in it."),
    ("quota", "quota_bytes", "Bytes that it may hold."),
)
MIRROR_FIGURES = (
    ("lag_seconds", "lag_seconds", "Age of the oldest change that the mirror has not copied."),
    ("refused", "refused_files", "Names that it could not copy or delete."),
    ("held_deletes", "held_deletes", "Deletes that wait for `dfs mirror confirm`."),
)
UPPER_ENDS = (*map(str, BOUNDS), "+Inf")
ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})
type Labels = Mapping[str, str]
type Sample = tuple[Labels, float]


@frozen
class Family:
    """A metric family of gauges, or of counters if ``name`` ends in ``_total``.  ``name`` lacks the prefix ``dfs_``."""

    name: str
    help: str
    samples: tuple[Sample, ...]

    def text(self) -> str:
        """Render the family in Prometheus' text format: HELP, TYPE, and a line for each sample."""
        name = f"dfs_{self.name}"
        lines = [f"# HELP {name} {self.help}", f"# TYPE {name} {'counter' if name.endswith('_total') else 'gauge'}"]
        lines += [f"{name}{label_text(labels)} {value:.17g}" for labels, value in self.samples]
        return "\n".join(lines) + "\n"


@frozen
class Histograms:
    """A family of histograms; each gets its operation as the label ``op``."""

    name: str
    help: str
    samples: tuple[tuple[Labels, Histogram], ...]

    def text(self) -> str:
        name = f"dfs_{self.name}"
        lines = [f"# HELP {name} {self.help}", f"# TYPE {name} histogram"]
        for labels, histogram in self.samples:
            where = label_text({**labels, "op": histogram.operation})
            buckets = zip(UPPER_ENDS, accumulate(histogram.counts), strict=False)
            lines += [f'{name}_bucket{where[:-1]},le="{end}"}} {count}' for end, count in buckets]
            lines += [f"{name}_sum{where} {histogram.sum_us / 1e6}", f"{name}_count{where} {sum(histogram.counts)}"]
        return "\n".join(lines) + "\n"


def label_text(labels: Labels) -> str:
    """Render labels as ``{name="value",...}``, escaped for Prometheus.  Returns "" if there are none."""
    if not labels:
        return ""
    return "{" + ",".join(f'{name}="{value.translate(ESCAPES)}"' for name, value in labels.items()) + "}"


def one(name: str, text: str, value: float) -> Family:
    """A gauge without labels."""
    return Family(name, text, (({}, value),))


def exposition(snapshot: Snapshot | None) -> str:
    """Render the page that Prometheus scrapes.  ``snapshot`` is None if no metadata server answered."""
    families: list[Family | Histograms] = [one("up", "Whether any metadata server answers.", snapshot is not None)]
    if snapshot is not None:
        document = snapshot.status
        families += [*_cluster(document), *_members(document["meta"]), *_servers(document["chunk_servers"])]
        families.append(_disks(document))
        families += [*_health(snapshot.health), *_sync_times(snapshot.health)] if snapshot.health else ()
        families += _buckets(snapshot.buckets)
        families += _mirrors(document.get("mirrors", ()))
        for role, servers in snapshot.servers.items():
            families += _data_path(role, servers)
        families += _uploads(snapshot.uploads)
    return "".join(family.text() for family in families)


def _cluster(document: Mapping[str, Any]) -> Iterable[Family]:
    yield one("has_leader", "Whether the metadata servers have a leader.", document["leader"] is not None)
    yield one("term", "Raft's term: it rises with each election.", document["term"])
    yield one("files", "Files in the namespace.", document["files"])
    yield one("file_bytes", "Bytes of all files, one copy of each.", document["bytes"])
    yield one("alarms", "Sentences that want an operator; `dfs status` shows them.", len(document["alarms"]))
    debt = document["debt"]
    healing = document.get("healing")
    if healing is None or not healing["counting"]:  # a new leader knows of nothing yet: no figure is better than 0
        yield from (one(f"debt_{name}", text, debt[key]) for key, name, text in DEBT_FIGURES if key in debt)
    if healing is not None:
        yield one("healing_bytes_per_second", "How fast replicas are copied.", healing["rate"])
    if (coding := document.get("redundancy")) is not None:
        yield one("coding_waiting_bytes", "Bytes that wait for another scheme.", coding["waiting_bytes"])
        yield one("coding_exposed_bytes", "Those that are less safe than their folder asks.", coding["exposed_bytes"])
        yield one("coding_blocked", "Whether some cannot be converted now.", bool(coding["obstacle"]))


def _health(health: Health) -> Iterable[Family]:
    """The metrics of a health assessment.  A value that is not known gets no sample."""
    yield one("problems", "Problems that need a person; `dfs status` shows them.", len(health.problems))
    named = tuple(({"kind": each.kind.value, "subject": each.subject}, 1.0) for each in health.problems)
    yield Family("problem", "1 for each problem.", named)
    if health.can_read is not None:
        yield one("readable", "Whether every file can be read.", health.can_read)
    if health.can_upload is not None:
        yield one("writable", "Whether a new file is taken.", health.can_upload)
    if health.room is not None:
        yield one("room_bytes", "Bytes of files that still fit with the default redundancy.", health.room.fits)
        yield one("room_in_all_bytes", "The same, also with fewer copies.", health.room.fits_in_all)
        if (safe := health.room.machine_safe) is not None:
            yield one("room_machine_safe_bytes", "How many of those would survive the loss of a machine.", safe)
    if (found := health.survives) is not None:
        kinds = {"files": found.files, "names": found.names, "service": found.without_pause}
        disks = tuple(({"by": by}, losses.disks) for by, losses in kinds.items())
        machines = tuple(({"by": by}, losses.machines) for by, losses in kinds.items())
        yield Family("survived_disks", "How many more lost disks are survived.", disks)
        yield Family("survived_machines", "How many more lost machines are survived.", machines)
        if found.sites is not None:
            sites = {"files": found.sites.files, "names": found.sites.names, "service": found.sites.without_pause}
            samples = tuple(({"by": by}, count) for by, count in sites.items())
            yield Family("survived_sites", "How many more lost sites are survived, if there are several.", samples)
        yield one("survived_age_seconds", "The age of that count; 0 if no file has changed since.", health.counted_ago)


def _members(members: Iterable[Mapping[str, Any]]) -> Iterable[Family]:
    up = []
    applied = []
    for member in members:
        labels = {"node": member["name"]}
        up.append((labels, float(member["role"] != "unreachable")))
        if member["applied"] is not None:
            applied.append((labels, float(member["applied"])))
    yield Family("meta_up", "Whether the metadata server answers.", tuple(up))
    yield Family("meta_applied_index", "The last entry of the log in its tables.", tuple(applied))


def _servers(servers: Iterable[Mapping[str, Any]]) -> Iterable[Family]:
    # a folder that was lost is listed beside the one that has its name now: no series may come twice
    by_name = {server["name"]: server for server in sorted(servers, key=lambda server: server["state"] != "dead")}
    labelled = [({"node": name, "rack": server["rack"]}, server) for name, server in by_name.items()]
    states = tuple(
        ({**labels, "state": state}, float(server["state"] == state)) for labels, server in labelled for state in STATES
    )
    yield Family("chunk_server_state", "1 for the state that the chunk server is in.", states)
    for key, name, text in NODE_FIGURES:
        yield Family(f"chunk_server_{name}", text, tuple((labels, float(server[key])) for labels, server in labelled))


def _sync_times(health: Health) -> Iterable[Family]:
    """The metrics of each disk's speed.  A disk whose sync time is not known has none."""
    disks = [({"node": disk.name}, disk) for disk in health.layout.disks]
    times = tuple((labels, disk.sync_time) for labels, disk in disks if disk.sync_time is not None)
    slow = tuple((labels, float(disk.is_slow)) for labels, disk in disks if disk.sync_time is not None)
    yield Family("disk_sync_seconds", "How long the disk takes to sync a write: the median of five probes.", times)
    yield Family("disk_slow", "Whether uploads and reads avoid the disk, because it is far slower than others.", slow)


def _disks(document: Mapping[str, Any]) -> Family:
    """The metric of disk states.  If servers share a name, the live one counts, as in :func:`_servers`."""
    servers = sorted(document["chunk_servers"], key=lambda server: server["state"] != "dead")
    disks = {server["name"]: server.get("disk") for server in (*document["meta"], *servers)}
    samples = tuple(
        ({"node": name, "folder": disk["folder"], "state": state}, float(disk["state"] == state))
        for name, disk in disks.items()
        if disk is not None
        for state in ("sound", "read-only", "failed")
    )
    return Family("disk_state", "1 for the state that the server's disk is in.", samples)


def _buckets(buckets: Sequence[Usage]) -> Iterable[Family]:
    labelled = [({"bucket": usage.folder.removesuffix("/")}, usage) for usage in buckets]
    for key, name, text in BUCKET_FIGURES:
        samples = ((labels, getattr(usage, key)) for labels, usage in labelled)
        yield Family(f"bucket_{name}", text, tuple(each for each in samples if each[1] is not None))


def _mirrors(mirrors: Sequence[Mapping[str, Any]]) -> Iterable[Family]:
    labelled = [({"mirror": each["name"], "bucket": each["folder"].removesuffix("/")}, each) for each in mirrors]
    for key, name, text in MIRROR_FIGURES:
        yield Family(f"mirror_{name}", text, tuple((labels, each[key]) for labels, each in labelled))


def _data_path(role: str, servers: Mapping[str, Metrics]) -> Iterable[Family | Histograms]:
    nodes = [({"node": name}, metrics) for name, metrics in sorted(servers.items())]
    outcomes = tuple(sample for node, metrics in nodes for sample in _outcomes(node, metrics))
    yield Family(f"{role}_requests_total", "Requests that ended; code is OK or the name of the error.", outcomes)
    faults = tuple((node, metrics.faults) for node, metrics in nodes)
    yield Family(f"{role}_faults_total", "Requests that failed through no fault of the client.", faults)
    yield Family(f"{role}_in_flight", "Requests in progress.", tuple((node, each.in_flight) for node, each in nodes))
    uptimes = tuple((node, metrics.uptime_ms / 1000) for node, metrics in nodes)
    yield Family(f"{role}_uptime_seconds", "Time since the process started.", uptimes)
    durations = tuple((node, each) for node, metrics in nodes for each in metrics.requests)
    yield Histograms(f"{role}_request_seconds", "Time until a request was answered.", durations)
    if role != "meta":
        ways = tuple(({**node, "way": way}, getattr(each, way)) for node, each in nodes for way in ("received", "sent"))
        yield Family(f"{role}_bytes_total", "Bytes of the transfers that ended.", ways)
    if role == "s3":
        waits = tuple((node, metrics.first_byte) for node, metrics in nodes if metrics.first_byte is not None)
        yield Histograms("s3_first_byte_seconds", "Time until the first byte of a download.", waits)


def _uploads(gateways: Mapping[str, UploadLoad]) -> Iterable[Family]:
    nodes = [({"node": name}, load) for name, load in sorted(gateways.items())]
    spooled = tuple((node, load.spooled) for node, load in nodes)
    yield Family("s3_spooled_chunks", "Chunks on the gateway's disk: the sender is slow, or memory is short.", spooled)
    waiting = tuple(({**node, "reason": load.reason}, load.waiting) for node, load in nodes)
    yield Family("s3_waiting_uploads", "Uploads that wait for memory; reason is empty unless that lasts.", waiting)


def _outcomes(node: Labels, metrics: Metrics) -> Iterable[Sample]:
    well = {each.operation: sum(each.counts) for each in metrics.requests}
    for error in metrics.errors:
        well[error.operation] = well.get(error.operation, error.count) - error.count
        yield {**node, "op": error.operation, "code": error.code}, error.count
    for operation, count in well.items():
        yield {**node, "op": operation, "code": "OK"}, count

"""The handlers of `mc admin info` and `mc quota`."""

from dfs import __version__
from dfs.client.iam.fields import Fields
from dfs.gateway.http import Response
from dfs.gateway.minio.call import AdminCall, plain
from dfs.gateway.s3.errors import S3Error
from dfs.health.layout import Disk
from dfs.protocol.errors import BadRequest


def is_online(disk: Disk) -> bool:
    return not (disk.is_lost or disk.is_down)


def _drive(index: int, disk: Disk) -> dict[str, object]:
    return {
        "endpoint": disk.path or disk.name,
        "path": disk.path,
        "state": "ok" if is_online(disk) else "offline",
        "totalspace": disk.used + disk.free,
        "usedspace": disk.used,
        "availspace": disk.free,
        "disk_index": index,
    }


async def info(call: AdminCall) -> Response:
    """Answer `mc admin info`.  The cluster is shown as one pool with one set of drives, whose parity is the number of
    lost disks that files survive.
    """
    health = await call.services.health()
    disks = health.layout.disks
    machines = health.layout.machines
    states = {host: "online" if any(map(is_online, own)) else "offline" for host, own in machines.items()}
    servers = [
        {
            "endpoint": host,
            "state": state,
            "version": f"dfs {__version__}",
            "network": states,
            "poolNumber": 1,
            "drives": [_drive(index, disk) for index, disk in enumerate(disks) if disk.host == host],
        }
        for host, state in states.items()
    ]
    online = sum(map(is_online, disks))
    backend = {
        "backendType": "Erasure",
        "onlineDisks": online,
        "offlineDisks": len(disks) - online,
        "standardSCParity": health.survives.total.disks if health.survives else 0,
        "totalSets": [1],
        "totalDrivesPerSet": [len(disks)],
    }
    document = {
        "mode": "online" if health.is_serving else "offline",
        "deploymentID": health.cluster_id,
        "buckets": {"count": sum([bool(usage.folder) async for usage in call.fs.folders.usage()])},
        "objects": {"count": health.files},
        "usage": {"size": health.bytes},
        "backend": backend,
        "servers": servers,
    }
    return plain(document)


async def _folder(call: AdminCall) -> str:
    bucket = call.parameter("bucket")
    if "/" in bucket or not (await call.fs.folders.info(f"{bucket}/")).exists:
        raise S3Error("NoSuchBucket", f"there is no bucket {bucket}")
    return f"{bucket}/"


async def get_quota(call: AdminCall) -> Response:
    quota = sum([usage.quota or 0 async for usage in call.fs.folders.usage(await _folder(call))])
    return plain({"quota": quota, "size": quota, **({"quotatype": "hard"} if quota else {})})


async def set_quota(call: AdminCall) -> Response:
    fields = Fields.parse(call.body, "the request").only("quota", "size", "quotatype")
    if fields.text("quotatype") not in ("", "hard"):
        raise BadRequest("dfs has only hard quotas", "a lifecycle rule deletes old objects")
    await call.fs.folders.set_quota(await _folder(call), fields.number("size") or fields.number("quota") or None)
    return Response()

"""How the used space and the gateways' traffic have changed.  The console draws both."""

from typing import Annotated

from dfs.codec.fields import U32, U64, AtMost
from dfs.codec.record import record

SPACE_HOURS = 30 * 24
TRAFFIC_MINUTES = 60


@record
class SpaceSample:
    """The bytes that were used on all disks.  ``hour`` counts from 1970."""

    hour: U32
    used: U64


@record
class TrafficSample:
    """The bytes of files that all gateways received and sent in one minute.  ``minute`` counts from 1970."""

    minute: U32
    received: U64
    sent: U64


@record
class RecordSpace:
    """A gateway adds a sample of the used space to the trends.  The first one of each hour is kept, so the request may
    be repeated.
    """

    sample: SpaceSample


@record
class GetTrends:
    """Ask the leader for the recent samples of used space and traffic.  It answers with Trends."""


@record
class Trends:
    """
    Samples of used space and of traffic, oldest first.  ``space`` is stored in the tables.  ``traffic`` is only in the
    leader's memory.
    """

    space: Annotated[tuple[SpaceSample, ...], AtMost(SPACE_HOURS)]
    traffic: Annotated[tuple[TrafficSample, ...], AtMost(TRAFFIC_MINUTES)]

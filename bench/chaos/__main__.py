"""Machines of `dfs serve` under random faults.  Exit code 1 for any violation, and 2 if it cannot run here."""

import argparse
import json
import signal
import sys
import time
from types import FrameType

from attrs import asdict
from twisted.trial.unittest import SkipTest

from bench.chaos.faults import BadKinds
from bench.chaos.run import Report, run

ENDINGS = (signal.SIGINT, signal.SIGTERM)


def say(line: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {line}", file=sys.stderr, flush=True)


def interrupt(number: int, frame: FrameType | None) -> None:
    """Turn the first signal into KeyboardInterrupt and ignore later ones, so that the cleanup can finish."""
    for each in ENDINGS:
        signal.signal(each, signal.SIG_IGN)
    raise KeyboardInterrupt


def show(report: Report) -> None:
    for title, counts in (("faults", report.faults), ("operations", report.operations)):
        print(title, *(f"{count:7} {kind}" for kind, count in counts.items()), sep="\n")
    for line in report.violations:
        print(f"VIOLATION {line}")
    if report.kept:
        print(f"logs and journals are in {report.kept}")
    print(f"seed {report.seed}: {len(report.violations)} violations in {report.seconds} s")


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.chaos", description=__doc__)
    parser.add_argument("--minutes", type=float, default=10.0)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--only", action="append", default=[], metavar="KIND", help="draw only these kinds of fault")
    parser.add_argument("--json", action="store_true", help="one JSON document on stdout")
    parser.add_argument("--keep", action="store_true", help="keep logs and journals also if it passes")
    options = parser.parse_args()
    for number in ENDINGS:
        signal.signal(number, interrupt)
    try:
        report = run(options.seed, options.minutes, say, options.only, keep=options.keep)
    except BadKinds as error:
        parser.error(f"--only: {error}")
    except SkipTest as reason:
        say(f"it cannot run here: {reason}")
        return 2
    except KeyboardInterrupt:
        say("interrupted; nothing is judged")
        return 130
    if options.json:
        print(json.dumps(asdict(report)))
    else:
        show(report)
    return 1 if report.violations else 0


if __name__ == "__main__":
    sys.exit(main())

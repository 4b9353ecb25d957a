#!/usr/bin/env python3
"""The p99 latency of two protocols while the third exceeds its share, as a ratio to their quiet p99.

    ../tests/bench/noisy_neighbour_latency.py [--nodes 1 3] [--noisy redis kafka amqp] [--seconds 4] [--separate]

Run it in the build directory. The loads are those of tests/integration/ops/noisy_neighbour_test.py.
"""

import argparse
import site
import sys
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
sys.dont_write_bytecode = True
from noisy_neighbour import NOISES, RESOURCES, enter_mount_namespace, run


def p99_ms(latencies: list[float]) -> float:
    """Of seconds."""
    return 1000 * sorted(latencies)[len(latencies) * 99 // 100]


def main() -> None:
    """Prints a row for each pair of protocols."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 3])
    parser.add_argument("--noisy", nargs="+", choices=list(NOISES), default=list(NOISES))
    parser.add_argument("--seconds", type=float, default=4)
    parser.add_argument("--separate", action="store_true", help="a control: the noise goes to other processes")
    options = parser.parse_args()
    enter_mount_namespace()
    print("| nodes | noisy | measured | quiet p99, ms |", " | ".join(RESOURCES), "|")
    for count in options.nodes:
        for noisy in options.noisy:
            results = run(count, noisy, options.seconds, options.separate)
            for protocol, latencies in results["quiet"].items():
                quiet = p99_ms(latencies)
                ratios = " | ".join(f"{p99_ms(results[r][protocol]) / quiet:.1f}" for r in RESOURCES)
                print(f"| {count} | {noisy} | {protocol} | {quiet:.2f} | {ratios} |", flush=True)


if __name__ == "__main__":
    main()

"""The command line of a matrix: every row meets every column, or those that are named."""
import argparse
import os
import signal
import sys
import time
from collections.abc import Callable, Collection

from runner import Test, run_and_exit


def main(doc: str, rows: Collection[str], columns: Collection[str], run: Callable[[str, str, int], None]) -> int:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that everything is cleaned up
    p = argparse.ArgumentParser(description=doc, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("cells", nargs="*", default=[":"], metavar="ROW:FAULT")
    seed = int(os.environ.get("GOMSG_TEST_SEED", time.time())) % 1000000
    p.add_argument("--seed", type=int, default=seed, help="of the load")
    p.add_argument("--quarter", type=int, choices=(1, 2, 3, 4), help="every fourth cell, for four runs at once")
    p.add_argument("--list", action="store_true")
    o = p.parse_args()
    cells = [(a, b) for a in rows for b in columns if {":", a + ":", ":" + b, a + ":" + b} & set(o.cells)]
    if o.quarter:
        cells = cells[o.quarter - 1::4]
    if o.list or not cells:
        print("rows: %s\nfaults: %s" % (" ".join(rows), " ".join(columns)))
        return 0 if o.list else 2
    print("seed %d" % o.seed, flush=True)
    return run_and_exit([Test(f"{row}:{column}", run, (row, column, o.seed), ("faults",)) for row, column in cells])

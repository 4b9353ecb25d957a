#!/usr/bin/env python3
"""The short round of faults. Times are told, not judged, but for what would mean that nothing comes back at all."""
import os
import site

site.addsitedir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
from rounds import main  # noqa: E402
from runner import run_tests, skip_if_sanitized, test  # noqa: E402


@test("slow", "faults")
def the_short_round_loses_nothing():
    skip_if_sanitized("too slow for the timeouts under test")
    assert main(["--short"]) == 0


if __name__ == "__main__":
    run_tests()

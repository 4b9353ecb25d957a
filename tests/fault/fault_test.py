#!/usr/bin/env python3
"""The short round of faults as a test of `make check`. Times are told, not judged, but for what would mean that nothing comes back at all."""
import os
import site
import sys

site.addsitedir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
from runner import skip_program  # noqa: E402
from rounds import main  # noqa: E402

if __name__ == "__main__":
    if os.environ.get("GOMSG_TEST_SHORT"):
        skip_program("sanitized build: too slow for the timeouts under test")
    sys.exit(main(["--short", "--limit", "20"] + sys.argv[1:]))

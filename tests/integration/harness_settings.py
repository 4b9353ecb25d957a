"""The build under test, and how long tests wait for it."""

import os
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
BUILD = os.environ.get("build") or (os.getcwd() if os.path.exists("gomsgd") else str(TOP / "build"))  # noqa: SIM112
SHORT = bool(os.environ.get("GOMSG_TEST_SHORT"))
# ThreadSanitizer takes seconds for one copy of 64 MiB: more than the bus and a gateway wait for a worker.
THREADS = bool(os.environ.get("GOMSG_TEST_THREADS"))
# Sanitized builds are slow; every wait is scaled.
PATIENCE = float(os.environ.get("GOMSG_TEST_PATIENCE", "3" if SHORT else "1"))

"""The soak test's trend detection finds leaks, and accepts usage that is bounded."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from resource_trends import keeps_rising
from runner import run_tests, test

SHAPES = {
    "steady_leak": (lambda t: t / 4, True),
    "leak_under_a_sawtooth": (lambda t: t / 2 + t % 10 * 100, True),
    "leak_at_each_restart": (lambda t: t // 20 * 8, True),
    "sawtooth": (lambda t: t % 23 * 100, False),
    "warm_up": (lambda t: min(t, 70) * 100, False),
    "single_step": (lambda t: 1000 * (t > 120), False),
    "growing_bursts": (lambda t: t * 100 * (t % 7 == 0), False),
}


@test(cases=SHAPES)
def trend_of(shape, is_leak):
    assert keeps_rising([shape(t) for t in range(200)], tolerance=10) == is_leak


if __name__ == "__main__":
    run_tests()

"""A protocol past its share of CPU, disk or memory costs the other two no data and gives them no error."""

from node import run_tests
from noisy_neighbour import NOISES, enter_mount_namespace, run


def test_of(count, noisy):
    def test():
        run(count, noisy, seconds=0.7)

    test.__name__ = f"noisy_{noisy}_on_{count}"
    return test


if __name__ == "__main__":
    enter_mount_namespace()
    run_tests([test_of(count, noisy) for count in (1, 3) for noisy in NOISES])

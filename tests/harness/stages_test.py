"""tests/stages skips exactly the stages that have passed, and tests/sim/search tries new seeds."""

import contextlib
import os
import re
import shutil
import site
import subprocess
import sys
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from runner import TOP, need_program, run_tests, test

ALL = "check slow long rounds matrices upgrade seeds soak deploy sanitizers threads mutations lint".split()  # noqa: SIM905
# A stage runs the shell commands in the variable of its name.
BOOTSTRAP = """#!/bin/sh
cd "$(dirname "$0")"
echo "ran $2 $3"
case $2 in sanitizers) b=build-asan ;; threads) b=build-tsan ;; lint) b=build-clang ;; *) b=build ;; esac
mkdir -p $b/results/$2
result=PASS
eval "$(printenv "$2")"
echo ":global-test-result: $result" >$b/results/$2/a.trs
[ $result != FAIL ]
"""
FAILS = "result=FAIL"


class Checkout:
    def __init__(self, top):
        self.top = top

    def write(self, name, text):
        path = self.top / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def call(self, *command, code=0, **variables):
        env = {name: value for name, value in os.environ.items() if not name.startswith(("GOMSG_", "GIT_"))}
        done = subprocess.run(command, cwd=self.top, env=env | variables, capture_output=True, text=True)
        self.output = done.stdout + done.stderr
        assert done.returncode == code, (done.returncode, self.output)

    def run(self, *words, **how):
        """Returns the stages that ran."""
        self.call(sys.executable, "tests/stages", *words, **how)
        return re.findall(r"^ran (\w+)", self.output, re.MULTILINE)

    def passed(self, *words):
        self.run("status", *words, code=1)
        return re.findall(r"^(\w+) +passed \(", self.output, re.MULTILINE)


@contextlib.contextmanager
def checkout():
    need_program("git")
    with tempfile.TemporaryDirectory() as top:
        c = Checkout(Path(top))
        c.write("bootstrap", BOOTSTRAP).chmod(0o755)
        c.write(".gitignore", "/build*/\n")
        c.write("src/a.c", "1")
        c.write("tests/a_test.py", "1")
        for name in "stages", "summary":
            shutil.copy(TOP / "tests" / name, c.top / "tests")
        c.call("git", "init", "-q")
        c.call("git", "add", ".")
        yield c


@test
def a_full_run_resumes_after_failures_and_interruptions():
    with checkout() as c:
        assert c.run("all", slow=FAILS, seeds="kill -TERM $$", code=143) == ALL[: ALL.index("seeds") + 1]
        assert c.run("all", soak="exit 130", code=130) == ["slow", "seeds", "soak"]
        assert c.run("all", soak=FAILS, code=1) == ALL[ALL.index("soak") :] and "failed: soak\n" in c.output
        assert c.run("all") == ["soak"]
        assert c.run("all") == [] and c.output.endswith(f"{len(ALL)} passed, 0 failed, 0 skipped\n"), c.output
        assert c.run("status") == []
        assert sorted("FAIL" in path.read_text() for path in c.top.glob("build/stages/slow/*/a.trs")) == [False, True]


@test
def the_hash_covers_the_working_tree_and_earlier_results_remain():
    with checkout() as c:
        assert c.run("slow") + c.run("rounds") == c.passed() == ["slow", "rounds"]
        for name, still_passed in {
            "src/untracked.c": [],
            "docs/examples/a.py": [],
            "docs/a.md": ["rounds"],
            "README.md": ["rounds"],
            "build/a.o": ["slow", "rounds"],
        }.items():
            path = c.write(name, "2")
            assert c.passed() == still_passed, name
            path.unlink()
        for change in lambda path: path.write_text("2"), Path.unlink, lambda path: path.chmod(0o755):
            change(c.top / "src/a.c")
            assert c.passed() == []
            c.write("src/a.c", "1").chmod(0o644)
        assert c.passed() == ["slow", "rounds"]


@test
def only_a_complete_run_of_unchanged_files_passes():
    with checkout() as c:
        c.run("slow", slow="touch -d 2001-01-01 src/a.c")
        assert "files changed meanwhile: src/a.c" in c.output
        c.run("long", GOMSG_TEST_SHORT="1")
        c.run("deploy", deploy="result=SKIP")
        assert c.passed() == []
        c.run("slow")
        c.run("slow", slow=FAILS, code=1)
        assert c.passed() == []
        c.run("all", lint="echo 2 >README.md", code=1)
        assert "since these stages began: check slow long\n" in c.output
        shutil.rmtree(c.top / ".git")
        assert c.run("all") == c.run("all") == ALL


@test
def a_pass_counts_for_budgets_up_to_its_own():
    with checkout() as c:
        c.run("seeds", "--budget", "2m")
        assert "ran seeds 120\n" in c.output and c.passed() == []
        c.run("seeds", "--budget", "1s")
        assert c.passed("--budget", "seeds=90s") == ["seeds"]
        c.run("all", "--budget", "1h", "--budget", "soak=40s")
        assert re.findall(r"ran (\w+ [1-9]\d*)", c.output) == ["seeds 3600", "soak 40", "mutations 3600"]
        for words in "seeds --budget 10", "seeds --budget 0s", "slow --budget 1m", "all --budget sedes=1m":
            assert c.run(*words.split(), code=2) == []


@test
def bootstrap_has_every_stage():
    script = (TOP / "bootstrap").read_text()
    commands = re.findall(r"\w+", " ".join(re.findall(r"^([a-z |]+)\)", script, re.MULTILINE)))
    for name in ALL:
        assert f"\ndo_{name}() " in script and name in commands and f"#   ./bootstrap {name} " in script, name


@test
def the_search_tries_new_seeds_and_can_repeat_them():
    def search(*options, **how):
        log = c.write("build/commands", "")
        c.call(sys.executable, TOP / "tests/sim/search", *options, **how)
        return sorted(log.read_text().splitlines())

    simulator = '#!/bin/sh\n[ $1 != --workloads ] || exec echo keys\necho $0 $* >>build/commands\n[ $0 != "$BAD" ]\n'
    with checkout() as c:
        for name in "sim_gomsgd", "cluster_sim", "storage_sim", "raft_sim":
            c.write(name, simulator).chmod(0o755)
        first = search("--seeds", "3")
        start = re.search(r"--start (\d+)", c.output)[1]
        assert {line.split()[0] for line in first} == {"./cluster_sim", "./storage_sim", "./raft_sim"}
        assert not set(first) & set(search("--seeds", "3"))
        assert search("--seeds", "3", "--start", start, BAD="./raft_sim", code=1) == first
        assert f"not ok - ./raft_sim --start {start} " in c.output
        failed = [line for line in first if line.startswith("./raft_sim")]
        assert search("--seconds", "0", BAD="./raft_sim", code=1) == search("--seconds", "0") == failed
        assert search("--seconds", "0", code=1) == []


@test
def a_failed_stage_keeps_its_fault_seed_until_it_passes():
    def seed(then="", **how):
        c.run("rounds", rounds=f"echo seed $GOMSG_TEST_SEED; {then}", **how)
        return re.search(r"seed (\d+)", c.output)[1]

    with checkout() as c:
        first = seed(FAILS, code=1)
        c.write("src/a.c", "2")
        assert seed(FAILS, code=1) == seed() == first
        assert {seed(), seed()} != {first}


@test
def stages_with_upgrades_fail_without_the_previous_release():
    with checkout() as c:
        c.write("bootstrap", (TOP / "bootstrap").read_text())
        c.write("tests/released/previous", "0123abcd\n")
        for stage in "rounds", "matrices", "upgrade":
            c.run(stage, code=1)
            assert "the git history lacks the previous release" in c.output, c.output


run_tests()

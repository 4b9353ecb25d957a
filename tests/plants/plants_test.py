"""The runner of planted bugs reads its files, and each plant has its place in the code."""

import contextlib
import importlib.machinery
import importlib.util
import io
import re
import site
import subprocess
import sys
import tempfile
from pathlib import Path
from unittest import mock

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
site.addsitedir(str(HERE.parent / "lib"))
from runner import run_tests, test

loader = importlib.machinery.SourceFileLoader("plants_run", str(HERE / "run"))
run = importlib.util.module_from_spec(importlib.util.spec_from_loader(loader.name, loader))
sys.modules[loader.name] = run
loader.exec_module(run)

GOOD = """# a comment
plant: the sign is lost
file: a.c
test: false
--- is
    return -1;
--- instead
    return 1;
--- end
"""


def refused(text):
    """What read_plants says of a file with this text."""
    with tempfile.TemporaryDirectory() as where:
        path = Path(where) / "x.plants"
        path.write_text(text)
        try:
            run.read_plants(path)
        except run.PlantError as e:
            return str(e)
    return ""


@test
def a_plant_is_read_and_held_against_its_file():
    with tempfile.TemporaryDirectory() as where:
        path = Path(where) / "x.plants"
        path.write_text(GOOD)
        (plant,) = run.read_plants(path)
        assert (plant.name, plant.path, plant.test) == ("the sign is lost", "a.c", "false")
        assert (plant.text, plant.instead) == ("    return -1;", "    return 1;")
        source = Path(where) / "a.c"
        for text, good in (
            ("x\n    return -1;\n", True),
            ("return 0;\n", False),
            ("    return -1;\n" * 2, False),
        ):
            source.write_text(text)
            try:
                run.check_plant(plant, Path(where))
                assert good, text
            except run.PlantError as e:
                assert not good and "'the sign is lost' stands" in str(e), e


@test
def a_file_that_is_wrong_is_named_with_its_line():
    assert "x.plants:2: expected" in refused("plant: a\nplants: b\n")
    assert "has no 'test'" in refused(GOOD.replace("test: false\n", ""))
    assert "has no 'instead'" in refused(GOOD.replace("--- instead\n", ""))
    assert "no '--- end'" in refused(GOOD.replace("--- end\n", ""))


def tried_in_a_share(plants, tree, seconds=0):
    """The verdicts by name. A share without time has one plant."""
    with contextlib.redirect_stdout(io.StringIO()) as output, mock.patch.object(run, "builds", lambda _: True):
        run.try_plants(plants, tree, seconds)
    return {name: word for word, name in re.findall(r"^(ok|not ok) - .*: (\w+)$", output.getvalue(), re.MULTILINE)}


@test
def successive_shares_cover_all_plants_and_repeat_a_missed_one():
    with tempfile.TemporaryDirectory() as where:
        tree = Path(where)
        (tree / "build").mkdir()
        (tree / "a.c").write_text("a b c")
        plants = [run.Plant(name, "a.c", f"grep -q {name} ../a.c", name, "", "") for name in "abc"]
        shares = [tried_in_a_share(plants, tree) for _ in range(6)]
        assert shares[0] | shares[1] | shares[2] == dict.fromkeys("abc", "ok") and shares[3:] == shares[:3], shares
        plants.append(run.Plant("missed", "a.c", "true", "a", "", ""))
        assert tried_in_a_share(plants, tree) == {"missed": "not ok"}
        plants.append(run.Plant("new", "a.c", "grep -q a ../a.c", "a", "", ""))
        assert tried_in_a_share(plants, tree) == {"missed": "not ok"}
        assert len(tried_in_a_share(plants, tree, 3600)) == 5


@test
def the_copy_loses_the_files_that_the_checkout_has_lost():
    with tempfile.TemporaryDirectory() as top, tempfile.TemporaryDirectory() as copy:
        Path(copy, "build").mkdir()
        for path in Path(copy, "build", "Makefile"), Path(top, "kept.c"), Path(top, "deleted.c"):
            path.touch()
        listings = [subprocess.CompletedProcess([], 0, names) for names in (b"kept.c\0deleted.c\0", b"kept.c\0")]
        with mock.patch.object(run, "TOP", Path(top)), mock.patch.object(subprocess, "run", side_effect=listings):
            run.copy_tree(Path(copy))
            assert Path(copy, "deleted.c").exists()
            run.copy_tree(Path(copy))
        assert [path.name for path in Path(copy).glob("*.c")] == ["kept.c"]


@test
def every_plant_has_its_place():
    plants = [p for f in sorted(HERE.rglob("*.plants")) for p in run.read_plants(f)]
    assert plants
    for plant in plants:
        run.check_plant(plant, run.TOP)
        for program in re.findall(r"\.\./(tests/\S+\.py)", plant.test):
            assert (run.TOP / program).exists(), f"{plant.where}: {program} does not exist"
    names = [p.name for p in plants]
    assert len(names) == len(set(names)), "two plants have one name"


run_tests()

"""The runner of planted bugs reads its files, and each plant has its place in the code."""

import importlib.machinery
import importlib.util
import re
import site
import sys
import tempfile
from pathlib import Path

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

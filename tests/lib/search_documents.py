"""A search index with a field of every type, and its documents."""

import struct

SCHEMA = "PREFIX 1 d: SCHEMA n NUMERIC tag TAG text TEXT at GEO v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"


def vector(x, y=0):
    return struct.pack("<2f", x, y)


def create(r, name="i"):
    assert r.call("FT.CREATE", name, *SCHEMA.split()) == b"OK"


def document(n):
    text = "running dogs" if n % 2 else "the cat sleeps"
    return "HSET", f"d:{n}", "n", n, "tag", f"t{n % 3}", "text", text, "at", f"{n % 100},0", "v", vector(n)


def fill(r, numbers):
    for n in numbers:
        r.call(*document(n))


def found(r, query="*", *options, index="i"):
    """The numbers of all matching documents, in order."""
    total, *keys = r.call("FT.SEARCH", index, query, "NOCONTENT", "LIMIT", 0, 10**6, "DIALECT", 2, *options)
    assert total == len(keys)
    return sorted(int(key.split(b":")[1]) for key in keys)


def nearest(r, x, k, within="*"):
    return found(r, f"({within})=>[KNN {k} @v $v]", "PARAMS", 2, "v", vector(x))


def pairs(reply):
    return dict(zip(reply[::2], reply[1::2], strict=True))


def assert_has(r, numbers):
    """Checks an index that has exactly these documents, through each type of field."""
    numbers = sorted(numbers)
    assert found(r) == numbers
    assert found(r, "dog @tag:{t0} @n:[(3 +inf]") == [n for n in numbers if n % 6 == 3 and n > 3]
    assert found(r, "@at:[7 0 50 km]") == [n for n in numbers if n % 100 == 7]
    assert nearest(r, -1, 4) == numbers[:4]
    assert nearest(r, -1, 3, "cats") == [n for n in numbers if n % 2 == 0][:3]
    assert pairs(r.call("FT.INFO", "i"))[b"num_docs"] == len(numbers)

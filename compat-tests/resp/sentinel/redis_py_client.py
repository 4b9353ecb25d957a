"""redis-py through Sentinel: writes two keys per number with MSET, MULTI or a script."""

import time

import steady
from redis.sentinel import Sentinel

sentinel = Sentinel(steady.addresses, socket_timeout=1, socket_connect_timeout=1)
client = sentinel.master_for(steady.name, db=int(steady.lanes[0]))
script = client.register_script("redis.call('SET', KEYS[1], ARGV[1]); return redis.call('SET', KEYS[2], ARGV[1])")


def write(n: int) -> None:
    time.sleep(0.05)
    a, b = f"a:{n}", f"b:{n}"
    if n % 3 == 0:
        client.mset({a: n, b: n})
    elif n % 3 == 1:
        client.pipeline().set(a, n).set(b, n).execute()
    else:
        script([a, b], [n])


steady.run(write, lambda count: (n for n in range(count) if client.mget(f"a:{n}", f"b:{n}") == [b"%d" % n] * 2))

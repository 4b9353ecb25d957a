"""Takes over the keys of a running Redis on port 6380, with a cut-over that a program decides."""

import json
import signal
import subprocess

import redis

OLD = "127.0.0.1:6380"
command = ["gomsgctl", "--json", "import", "redis", OLD]
move = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
next(line for line in move.stderr or [] if "from now on" in line)  # it has the keys, and follows
redis.Redis.from_url("redis://" + OLD).set("user:2", "Grace")  # the last write there

move.send_signal(signal.SIGINT)
table, why = move.communicate()
assert move.returncode == 0, why  # both sides are equal
client = redis.Redis.from_url("redis://127.0.0.1:6379", decode_responses=True)
print(json.loads(table)[-1]["there"], "keys, and", client.get("user:2"))

"""Secrets stay out of the process list, the data directory and backups."""

import json
import signal
import site
import socket
import subprocess
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_methods import count, publish
from backups import back_up, ctl, restored
from console_fixtures import user
from local_cluster import Cluster
from management import Api
from node import BUILD, UNREACHABLE, Node, eventually
from runner import run_tests, test
from wire import Amqp

SMALL = ("--node.threads=1", "--cluster.total_partitions=1")
OLD, NEW = "0123456789abcdef" * 2, "fedcba9876543210" * 2
KEY, FORMER_KEY = "GOMSG_SECURITY_ENCRYPTION_KEY", "GOMSG_SECURITY_FORMER_ENCRYPTION_KEY"
PASSWORD = "s3cret"  # of console_fixtures.user


def arguments_of(pid):
    return Path(f"/proc/{pid}/cmdline").read_bytes().decode()


@test
def the_server_hides_secret_options_and_still_reloads_them():
    options = [f"--{name}={OLD}" for name in ("cluster.secret", "cluster.link_secret", "security.encryption_key")]
    with Node(*SMALL, *options).start() as node:
        assert OLD not in arguments_of(node.pid) and SMALL[0] in arguments_of(node.pid)
        node.signal(signal.SIGHUP)
        eventually(lambda: "reloaded" in node.log())
        assert "secret:" not in node.log(), "the reload saw another value"


@test
def gomsgctl_shows_only_its_subcommand():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(60)
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        command = [f"{BUILD}/gomsgctl", "-s", address, "user", "create", "ada", PASSWORD]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as process, silent.accept()[0] as connection:
            assert PASSWORD.encode() in connection.recv(4096)
            shown = arguments_of(process.pid)
            process.kill()
    assert PASSWORD not in shown and "\0user\0create\0" in shown, shown


@test
def a_short_encryption_key_is_refused():
    command = [f"{BUILD}/gomsgd", "--check-config", "--security.encryption_key=" + PASSWORD]
    result = subprocess.run(command, capture_output=True, text=True)
    assert result.returncode == 2 and "at least 32" in result.stderr and PASSWORD not in result.stderr, result


def api_of(node):
    return Api(node.ports["http"], "ada", PASSWORD)


def add_shovel(node, through):
    uri = f"amqp://ada:{PASSWORD}@127.0.0.1:{through.ports['amqp']}"
    value = {"src-uri": [uri], "src-queue": "from", "dest-uri": uri, "dest-queue": "to", "reconnect-delay": 1}
    value["src-delete-after"] = 1000  # its count rewrites the parameter
    api_of(node)("PUT", "/parameters/shovel/%2F/s", {"value": value})
    return value


def shovel_value(node):
    return api_of(node).get("/parameters/shovel/%2F/s")["value"]


def assert_moves_a_message(node):
    client = Amqp(node.ports["amqp"], "ada", PASSWORD)
    client.declare("from")
    client.declare("to")
    before = count(client, "to")
    assert publish(client, [1], key="from") == 0
    eventually(lambda: count(client, "to") > before, 60)
    client.close()


def files_with(folder, text):
    return [f for f in Path(folder).rglob("*") if f.is_file() and text.encode() in f.read_bytes()]


def restart_with(node, **keys):
    node.stop()
    node.env = keys
    node.start()


@test
def an_encrypted_uri_is_in_no_file_and_needs_its_key():
    with Node(*SMALL, env={KEY: OLD}).start() as node, tempfile.TemporaryDirectory() as folder:
        user(node, "ada", "administrator")
        value = add_shovel(node, node)
        upstream = {"uri": f"amqp://ada:{PASSWORD}@127.0.0.1:1"}
        parameter = {"component": "federation-upstream", "vhost": "/", "name": "u", "value": upstream}
        api_of(node)("POST", "/definitions", {"parameters": [parameter]})
        assert_moves_a_message(node)
        exported = {p["name"]: p["value"] for p in api_of(node).get("/definitions")["parameters"]}
        assert exported == {"u": upstream, "s": value}, exported
        back_up(node, folder + "/backup")
        assert files_with(node.data, "src-queue") and files_with(folder, "src-queue")
        for secret in PASSWORD, OLD:
            assert not files_with(node.data, secret) and not files_with(folder, secret)
        with restored(folder + "/backup") as copy:
            encrypted = shovel_value(copy)
            assert PASSWORD not in json.dumps(encrypted)
            assert "security.encryption_key" in api_of(copy).get("/shovels")[0]["reason"]
            restart_with(copy, **{KEY: OLD})
            assert shovel_value(copy) == value
        # A reader of the backup cannot have a server decrypt the URIs under another name.
        parameter = {"component": "shovel", "vhost": "/", "name": "other", "value": encrypted}
        api_of(node)("POST", "/definitions", {"parameters": [parameter]})
        assert api_of(node).get("/parameters/shovel/%2F/other")["value"] == encrypted


@test
def without_a_key_a_backup_has_no_passwords():
    with Node(*SMALL).start() as node, tempfile.TemporaryDirectory() as folder:
        user(node, "ada", "administrator")
        value = add_shovel(node, node)
        uris = [f"amqp://ada:{PASSWORD}/@host", f"amqp://a%3A{PASSWORD}%40host", f"amqps://host?password={PASSWORD}"]
        parameters = [
            {"component": "federation-upstream", "vhost": "/", "name": "u", "value": {"uri": uris}},
            {"component": "federation-upstream-set", "vhost": "/", "name": "s", "value": [{"uri": value["dest-uri"]}]},
        ]
        api_of(node)("POST", "/definitions", {"parameters": parameters})
        back_up(node, folder + "/backup")
        assert files_with(folder, "src-queue") and not files_with(folder, PASSWORD)
        assert shovel_value(node) == value
        with restored(folder + "/backup") as copy:
            assert json.dumps(shovel_value(copy)).replace("PASSWORD-NOT-IN-BACKUP", PASSWORD) == json.dumps(value)
            assert "set the parameter again" in api_of(copy).get("/shovels")[0]["reason"]
            assert "set the parameter again" in ctl("-d", copy.data, "shovel", "enable", "s", code=1)
            add_shovel(copy, copy)
            assert_moves_a_message(copy)


@test
def stored_uris_are_encrypted_with_each_new_key():
    with Node(*SMALL).start() as node:
        user(node, "ada", "administrator")
        value = add_shovel(node, node)
        for keys in {KEY: OLD}, {KEY: NEW, FORMER_KEY: OLD}:
            restart_with(node, **keys)
            eventually(lambda: "encrypted a stored parameter" in node.last_run())
            assert shovel_value(node) == value
        restart_with(node, **{KEY: OLD})
        assert PASSWORD not in json.dumps(shovel_value(node))
        restart_with(node, **{KEY: NEW})
        assert shovel_value(node) == value


@test("slow", "faults")
def a_shovel_runs_through_a_rolling_change_of_the_key():
    with Cluster(3, "--cluster.total_partitions=4") as cluster, Node(*SMALL).start() as broker:
        for node in cluster.members[0], broker:
            user(node, "ada", "administrator")
        value = add_shovel(cluster.members[0], broker)
        for keys in {FORMER_KEY: OLD}, {KEY: OLD, FORMER_KEY: NEW}, {KEY: NEW, FORMER_KEY: OLD}:
            for node in cluster.members:
                restart_with(node, **keys)
                cluster.wait_formed(60)
                cluster.learn()
                for each in cluster.members:
                    assert eventually(lambda each=each: shovel_value(each), retry=UNREACHABLE) == value
                assert_moves_a_message(broker)
        eventually(lambda: any("encrypted a stored parameter" in node.last_run() for node in cluster.members))


if __name__ == "__main__":
    run_tests()

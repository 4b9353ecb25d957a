"""The chart restores a backup from a bucket into empty volumes, and only once."""

import os
import shutil
from urllib.parse import urlsplit

import redis
from container_network import GATEWAY, WORK, PublishedPort

# isort: split
from backup_load import Redis
from backups import back_up
from backups import ctl as local_ctl
from buckets import NAME, moto
from container_runtime import volume
from control_plane import start_control_plane
from helm_release import CLUSTER, Release, ctl
from kubelet import Kubelet
from node import Node
from runner import run_tests, test

URL, BUCKET_PORT = f"s3://{NAME}/nightly", 9900
KEYS = [f"key {i}" for i in range(50)]


def values_for_a_backup(bucket, port=BUCKET_PORT):
    with Node(f"--cluster.total_partitions={CLUSTER['total_partitions']}") as old:
        client = Redis([old.start()])
        for key in KEYS:
            client.call("SET", key, "backed up")
        back_up(old, URL)
    PublishedPort((GATEWAY, port), lambda: ("127.0.0.1", urlsplit(bucket.endpoint).port))
    env = {name: os.environ[name] for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")}
    env["AWS_ENDPOINT_URL"] = f"http://{GATEWAY}:{port}"
    return {
        "restore": {"url": URL, "name": local_ctl("backup", "list", URL)[0]["name"]},
        "extraEnv": [{"name": name, "value": value} for name, value in env.items()],
    }


def connect(release):
    return redis.RedisCluster(release.host, username="app", password=release.password("app"))


def stored_values(release):
    with connect(release) as client:
        return {client.get(key) for key in KEYS}


def restore_counts():
    return [path.read_text().count("restoring part") for path in sorted(WORK.glob("gomsg-?.log"))]


def replace_volume(release, ordinal):
    pod = release.pods()[ordinal]
    pod.kill()
    shutil.rmtree(volume(f"data-{pod.name}"))
    pod.delete()
    release.wait_until(lambda: pod.gone)
    release.settle()


@test
def a_backup_is_restored_once():
    with moto() as bucket, Release(KUBELET, "gomsg", **values_for_a_backup(bucket)) as release:
        release.settle()
        assert stored_values(release) == {b"backed up"} and restore_counts() == [1, 1, 1]
        cluster_id = ctl(release.pods()[0], "status")["cluster_id"]
        with connect(release) as client:
            for key in KEYS:
                client.set(key, "newer")
        for replicas in 0, 3:
            release.upgrade(replicas=replicas)
            release.settle()
        replace_volume(release, 1)
        release.upgrade(replicas=4)
        release.settle()
        assert stored_values(release) == {b"newer"} and restore_counts() == [1, 1, 1, 0]
        assert {ctl(pod, "status")["cluster_id"] for pod in release.pods()} == {cluster_id}


@test
def new_pods_of_a_running_release_restore_nothing():
    for path in WORK.glob("gomsg-?.log"):
        path.unlink()
    with moto() as bucket, Release(KUBELET, "gomsg", replicas=1) as release:
        release.settle()
        cluster_id = ctl(release.pods()[0], "status")["cluster_id"]
        values = values_for_a_backup(bucket, BUCKET_PORT + 1)
        release.upgrade(replicas=3, **values)
        release.settle()
        assert stored_values(release) == {None} and restore_counts() == [0, 0, 0]
        assert {ctl(pod, "status")["cluster_id"] for pod in release.pods()} == {cluster_id}
        try:
            release.upgrade(restore=values["restore"] | {"name": "another"})
        except AssertionError as error:
            assert "never restore again" in str(error), error
        else:
            raise AssertionError("another backup was accepted")


if __name__ == "__main__":
    start_control_plane()
    KUBELET = Kubelet()
    run_tests()

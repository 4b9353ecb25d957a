"""Installs the pinned servers and load tools from conda-forge and Maven Central."""

import subprocess
from pathlib import Path

CONDA = {
    "valkey": "valkey-server=9.1",
    "redis8": "redis-server=8.8",
    "rabbit4": "rabbitmq-server=4.2",
    "seaweedfs": "seaweedfs=4.18",
}
MAVEN = {
    "kafka4": ["org.apache.kafka:kafka_2.13:4.4.0", "org.apache.kafka:kafka-tools:4.4.0"],
    "mirrormaker4": [f"org.apache.kafka:{name}:4.3.0" for name in ("kafka_2.13", "kafka-tools", "connect-mirror")],
    "perftest": ["com.rabbitmq:perf-test:2.22.1"],
}


def conda_prefix(peers: Path, name: str) -> Path:
    prefix = peers / name
    if not (prefix / "bin").exists():
        channel = ["--override-channels", "-c", "conda-forge"]
        subprocess.run(["micromamba", "create", "-q", "-y", "-p", str(prefix), *channel, CONDA[name]], check=True)
    return prefix


def class_path(peers: Path, name: str) -> str:
    folder = peers / name
    if not (folder / "jars").exists():
        element = "<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version></dependency>"
        dependencies = "".join(element.format(*artifact.split(":")) for artifact in MAVEN[name])
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "pom.xml").write_text(
            f"<project><modelVersion>4.0.0</modelVersion><groupId>peers</groupId><artifactId>{name}</artifactId>"
            f"<version>1</version><dependencies>{dependencies}</dependencies></project>"
        )
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies"
        subprocess.run(["mvn", "-q", "-B", goal, "-DoutputDirectory=partial"], cwd=folder, check=True)
        (folder / "partial").rename(folder / "jars")
    return f"{folder}/jars/*"

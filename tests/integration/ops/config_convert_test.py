"""gomsgctl config convert: the options and users that it writes, and the settings that it reports."""

import hashlib
import json
import site
import subprocess
import tempfile
from pathlib import Path
from types import SimpleNamespace

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import BUILD
from runner import run_tests, test

PROGRAMS = Path(BUILD).resolve()
REDIS = """port 7000
# it's a comment
BIND 127.0.0.1
requirepass "s3 \\x41#é"
maxmemory 1gb
maxmemory 2m
appendfsync always
hash-max-ziplist-entries 64
hz 5
"""
KAFKA = """listeners : SASL_PLAINTEXT://:9092
! a comment \\
log.retention.ms 60000
log.retention.hours=1
listener.name.sasl_plaintext.plain.sasl.jaas.config=a.PlainLoginModule required \\
    user_ada="s3 \\u00e9;" /* user_eve="x" */;
"""
RABBITMQ = """listeners.tcp.default = 5673 # a comment
default_user = app
default_pass = 's3 #x'
disk_free_limit.absolute = 2GB
"""


def read_options(text):
    options, section = {}, None
    for line in text.splitlines():
        name, _, value = line.strip().partition(":")
        if line.startswith(" "):
            options[f"{section}.{name}"] = json.loads(value)
        else:
            section = name
    return options


def convert(*texts, others=None):
    """Converts files named 0, 1, ... and checks that gomsgd accepts the result."""
    with tempfile.TemporaryDirectory() as work:
        inputs = {str(i): text for i, text in enumerate(texts)}
        out = Path(work, "out")
        out.mkdir()
        for name, text in {**inputs, **(others or {})}.items():
            Path(work, name).write_bytes(text if isinstance(text, bytes) else text.encode())
        argv = [PROGRAMS / "gomsgctl", "--json", "config", "convert", "--output", "out", *inputs]
        done = subprocess.run(argv, cwd=work, capture_output=True, text=True, timeout=60, check=False)
        assert "s3 " not in done.stdout + done.stderr and "Sanitizer" not in done.stderr, done
        files = {path.name: path.read_text() for path in out.iterdir()}
        if "wrote" in done.stderr:
            assert {path.stat().st_mode & 0o777 for path in out.iterdir()} == {0o600}
            argv = [PROGRAMS / "gomsgd", "--check-config", "--config", out / "gomsg.yaml"]
            checked = subprocess.run(argv, capture_output=True, timeout=60, check=False)
            assert checked.returncode == 0, checked
    findings = [(f["where"], f["severity"], f["setting"]) for f in json.loads(done.stdout)]
    return SimpleNamespace(
        code=done.returncode, files=files, findings=findings, options=read_options(files.get("gomsg.yaml", ""))
    )


@test
def only_a_redis_cluster_stays_sharded():
    def mode(text):
        options = convert(text).options
        return options.get("resp.mode"), options.get("resp.sentinel_port")

    for plain in "port 7000", "replicaof 192.0.2.1 6379", "cluster-enabled yes\ncluster-enabled no":
        assert mode(plain) == ("primary", "0"), plain
    assert mode("sentinel monitor mymaster 192.0.2.1 6379 2") == ("primary", None)
    assert mode("cluster-enabled YES") == mode(KAFKA) == (None, None)


@test
def the_search_module_is_built_in():
    assert convert("port 7000\nloadmodule /opt/redis-stack/lib/redisearch.so\n").code == 0


@test
def several_files_in_any_encoding():
    for encoding, newline in ("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n"), ("utf-8", "\r"):
        texts = REDIS, KAFKA, RABBITMQ, "user bob on nopass ~a:* +get"
        r = convert(*(text.replace("\n", newline).encode(encoding) for text in texts))
        assert r.code == 0 and len(r.options.pop("node.definitions")) == 3, r
        assert len(r.options.pop("security.listeners")) == 4, r
        assert r.options == {
            "resp.mode": "primary",
            "resp.sentinel_port": "0",
            "resp.listen": ["127.0.0.1:7000"],
            "resp.parameters": "hash-max-ziplist-entries 64",
            "kv.maxmemory": "2000000",
            "kv.ack": "synced",
            "kafka.listen": [":9092"],
            "kafka.num_partitions": "1",
            "log.retention": "60000ms",
            "amqp.listen": [":5673"],
            "log.disk_reserve": "2000000000",
        }, r
        digest = hashlib.sha256("s3 A#é".encode()).hexdigest()
        assert r.files["gomsg-redis.acl"] == f"user bob on nopass ~a:* +get\nuser default on #{digest} ~* &* +@all\n"
        for file, user in ("gomsg-kafka.yaml", ("ada", "s3 é;")), ("gomsg-rabbitmq.json", ("app", "s3 #x")):
            assert [(u["name"], u["password"]) for u in json.loads(r.files[file])["users"]] == [user]
        assert json.loads(r.files["gomsg-rabbitmq.json"])["first_start_only"] is True
        assert ("0:9", "ignored", "hz") in r.findings


@test
def only_explicit_persistence_settings_lower_the_ack_level():
    levels = {
        "port 7000": None,
        "appendonly yes": None,
        "save 60 1": None,
        'appendonly yes\nsave ""': None,
        'save ""\nsave 60 1': None,
        'save ""': "leader",
        "appendonly no": "leader",
        "appendonly yes\nappendfsync everysec": "leader",
        "appendfsync no": "leader",
        'appendfsync always\nappendonly no\nsave ""': "synced",
    }
    for text, level in levels.items():
        r = convert("port 7000\n" + text)
        assert r.code == 0 and r.options.get("kv.ack") == level and "log.fsync" not in r.options, (text, r)


@test
def includes_apply_in_order():
    r = convert(
        "timeout 1\ninclude /elsewhere/more.conf\ndatabases 3", others={"more.conf": "timeout 2\ndatabases 2\nhz 5"}
    )
    assert (r.options["resp.idle_timeout"], r.options["resp.databases"]) == ("2s", "3"), r
    assert r.findings == [("./more.conf:3", "ignored", "hz")], r


@test
def only_an_open_server_stays_open():
    for text, security in (
        ("port 6379", {}),
        ("protected-mode no", {"security.open_protocols": ["redis"]}),
        ("protected-mode no\nrequirepass x", {}),
        ("listeners=PLAINTEXT://:9092", {"security.open_protocols": ["kafka"]}),
        ("listeners=PLAINTEXT://127.0.0.1:9092,SASL_PLAINTEXT://:9093", {}),
        ("listeners=PLAINTEXT://:9092\nauthorizer.class.name=org.example.Authorizer", {}),
        ('KafkaServer {\n a.PlainLoginModule required user_a="b";\n};', {}),
        ("heartbeat = 5", {}),
        ("loopback_users = none", {"security.guest": "open"}),
        ("loopback_users = none\ndefault_user = app", {}),
    ):
        r = convert(text)
        assert "anonymous=all" not in str(r.options.pop("security.listeners")), (text, r)
        assert r.options and {k: v for k, v in r.options.items() if k.startswith("security.")} == security, (text, r)


@test
def a_redis_wildcard_covers_one_address_family():
    for bind, addresses in (
        ("* -::*", [":6379"]),
        ("::*", ["[::]:6379"]),
        ("0.0.0.0 ::1", ["0.0.0.0:6379", "[::1]:6379"]),
        ("127.0.0.1 ::", ["[::]:6379", "127.0.0.1:6379"]),
    ):
        assert convert("port 6379\nbind " + bind).options["resp.listen"] == addresses, bind


@test
def a_repeated_jaas_user_has_the_password_that_kafka_uses():
    plain = "a.PlainLoginModule required"
    entries = f'a.ScramLoginModule required user_a="1"; {plain} user_a="2" user_a="3"; {plain} user_a="4";'
    users = json.loads(convert(f"KafkaServer {{\n{entries}\n}};").files["gomsg-kafka.yaml"])["users"]
    assert [(user["name"], user["password"]) for user in users] == [("a", "3")]


def listener_settings(r, listeners):
    return next(set(rest) for first, *rest in map(str.split, r.options["security.listeners"]) if first == listeners)


@test
def an_unsupported_access_setting_closes_its_protocol():
    for text, protocol in (
        ("auth_backends.1 = ldap\nloopback_users = none", "amqp"),
        ("ssl_options.crl_check = true", "amqp"),
        ("heartbeat = 5\ntrust_store.directory = /trusted", "amqp"),
        ("loopback_users.a+b = true", "amqp"),
        ("default_user = app\ndefault_user_tags.Administrator = true", "amqp"),
        ("listeners=PLAINTEXT://:9092\nprincipal.builder.class=org.example.Builder", "kafka"),
        ("protected-mode no\ntls-ca-cert-dir /authorities", "resp"),
    ):
        r = convert(text)
        assert r.code == 1 and {"users=shared", "trust_loopback=false"} <= listener_settings(r, protocol), r
        assert not {"security.guest", "security.open_protocols"} & set(r.options), r


@test
def unsupported_settings_fail_with_their_line():
    for line in (
        'rename-command FLUSHALL ""',
        "replicaof primary 6379",
        "maxmemory lots",
        "min.insync.replicas = 2",
        "log.cleanup.policy = compact",
        "listeners = SSL://:9093",
        "auth_backends.1 = ldap",
        "maxmemory-clients 5%",
        "enable-module-command yes",
        "group.max.size = 10",
        "group.share.delivery.count.limit = 9",
        "log.cleaner.max.compaction.lag.ms = 1000",
        "max.connections.per.ip = 5",
        "offset.metadata.max.bytes = 99999",
        "replica.selector.class = com.example.Selector",
        "consumer_max_per_channel = 5",
        "message_interceptors.incoming.set_header_timestamp.overwrite = true",
        "definitions.skip_if_unchanged = true",
    ):
        r = convert("\n" + line)
        assert r.code == 1 and ("0:2", "unsupported", line.split()[0]) in r.findings, r
        assert "# 0:2: unsupported" in r.files["gomsg.yaml"]


@test
def only_kafka_ignores_unknown_names():
    for text, severity in (
        ("port 6379\nmade-up yes", "unsupported"),
        ("heartbeat = 5\nmade_up = yes", "unsupported"),
        ("num.partitions=1\nmade.up=yes", "ignored"),
    ):
        assert [s for where, s, _ in convert(text).findings if where == "0:2"] == [severity], text


@test
def tiered_storage_settings_become_s3_options():
    assert convert("num.partitions=1\nremote.log.storage.system.enable=true").code == 1
    settings = "storage.s3.bucket.name=b", "key.prefix=p/", "storage.s3.path.style.access.enabled=true", "chunk.size=1"
    r = convert("num.partitions=1\nremote.log.storage.system.enable=true\nrsm.config." + "\nrsm.config.".join(settings))
    assert r.code == 0 and [r.options["s3." + name] for name in ("bucket", "prefix", "path_style")] == [
        "b",
        "p/",
        "true",
    ]
    throttled = convert("num.partitions=1\nremote.log.manager.copy.max.bytes.per.second=1000")
    assert throttled.options["s3.upload_rate"] == "1000"


@test
def built_in_features_are_accepted():
    plugins = "shovel shovel_management shovel_prometheus federation federation_management queue_federation"
    r = convert(
        "[" + ",".join("rabbitmq_" + name for name in plugins.split()) + "].",
        "heartbeat = 5\nfederation.queues.connection_close_timeout = 3000\nnodename = rabbit@a",
        "port 6379\nlua-replicate-commands yes\nlua-enable-insecure-api no",
        "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
        "principal.builder.class=org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
    )
    assert r.code == 0 and convert("[rabbitmq_event_exchange].").code == 1, r


@test
def limits_are_mapped():
    before, after = "kafka.timestamp_before_max", "kafka.timestamp_after_max"
    for text, expected in (
        ("group.min.session.timeout.ms=0", {"kafka.group_min_session_timeout": "0"}),
        ("group.max.session.timeout.ms=3600000", {"kafka.group_max_session_timeout": "3600000ms"}),
        ("offset.metadata.max.bytes=16384", {"kafka.offset_metadata_max_bytes": "16384"}),
        ("producer.id.expiration.ms=5000", {"kafka.producer_id_expiration": "5000ms"}),
        ("log.message.timestamp.after.max.ms=9223372036854775807", {after: "-1"}),
        (
            "log.message.timestamp.difference.max.ms=7\nlog.message.timestamp.after.max.ms=9",
            {before: "7ms", after: "9ms"},
        ),
        ("zookeeper.connect=zk:2181", {after: "-1"}),
        ("replica-serve-stale-data no", {"resp.parameters": "replica-serve-stale-data no"}),
        (
            "client-output-buffer-limit normal 0 0 0\nclient-output-buffer-limit pubsub 1gb 0 0",
            {"resp.parameters": "client-output-buffer-limit pubsub 1gb 0 0"},
        ),
    ):
        r = convert(text)
        assert r.code == 0 and expected.items() <= r.options.items(), r


@test
def no_character_hides_a_jaas_user():
    entry = 'a.PlainLoginModule required user_ada="x"%suser_bob%s"y";'
    forms = "sasl.jaas.config=%s", "KafkaServer {\n%s\n};"
    for form in forms:
        for gap, sign in *((c, "=") for c in "\xa0\u2003\u200b\u202f\u3000\ufeff"), (" ", "\xa0="), (" ", " "):
            r = convert(form % (entry % (gap, sign)))
            assert r.code == 1 and any(f[1] == "unsupported" and "jaas" in f[2] for f in r.findings), (gap, sign, r)
        r = convert(form % (entry.replace("bob", "zoë") % ("\f", "=")))
        assert r.code == 0 and [u["name"] for u in json.loads(r.files["gomsg-kafka.yaml"])["users"]] == ["ada", "zoë"]


@test
def invalid_input_writes_nothing():
    for text in "", "hello", b"port\0", "include 0", "include none", 'requirepass "s3 ', "port 99999", "#" * 2**21:
        r = convert(text)
        assert r.code == 1 and not r.files and r.findings[0][1] == "invalid", r
    assert not convert("default_user =\xa0app").files
    assert not convert(KAFKA, "user ada on nopass").files
    users = {"users.json": json.dumps({"users": [{"name": "bob"}, {"name": "ada"}]})}
    assert not convert("load_definitions = users.json", "user ada on nopass", others=users).files
    r = convert(REDIS, others={"out/gomsg.yaml": "mine"})
    assert r.code == 1 and r.files == {"gomsg.yaml": "mine"}, r


@test
def identity_settings_are_mapped():
    oauth = """auth_backends.1 = oauth2
auth_oauth2.resource_server_id = rabbitmq
auth_oauth2.issuer = https://id.example/realm
auth_oauth2.additional_scopes_key = realm_access.roles
auth_oauth2.preferred_username_claims.1 = email
auth_oauth2.scope_aliases.1.alias = api://admin
auth_oauth2.scope_aliases.1.scope = rabbitmq.tag:administrator rabbitmq.read:*/*
ssl_cert_login_from = distinguished_name
"""
    kafka = """sasl.oauthbearer.jwks.endpoint.url=https://id.example/keys
sasl.oauthbearer.expected.audience=kafka
ssl.principal.mapping.rules=RULE:^CN=(.*?),.*$/$1/L,DEFAULT
"""
    from_rabbitmq = {
        "security.token_scopes": "true",
        "security.token_discovery": "true",
        "security.token_audience": "rabbitmq",
        "security.token_user_claim": "email,sub,client_id",
        "security.token_scope_claims": ["realm_access.roles"],
        "security.token_scope_aliases": ["api://admin=rabbitmq.tag:administrator rabbitmq.read:*/*"],
        "tls.principal": "rabbitmq_dn",
    }
    from_kafka = {
        "security.token_keys_url": "https://id.example/keys",
        "security.token_audience": "kafka",
        "tls.principal": "kafka_dn",
        "tls.principal_rules": "RULE:^CN=(.*?),.*$/$1/L,DEFAULT",
    }
    for text, expected in (oauth + "auth_backends.2 = internal", from_rabbitmq), (kafka, from_kafka):
        r = convert(text)
        assert r.code == 0 and expected.items() <= r.options.items(), r
    assert {"users=shared", "tokens=true"} <= listener_settings(convert(oauth), "amqp")
    assert "tokens=false" in listener_settings(convert(oauth), "kafka")
    assert convert(kafka.replace("https", "http")).code == 1


run_tests()

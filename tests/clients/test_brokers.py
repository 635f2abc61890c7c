"""Events to RabbitMQ, NATS, mosquitto, Redis and a mock of Kafka: outages, refusals, TLS, and the messages of the real MinIO."""

import json
import os
import subprocess
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

import divided_buckets
from broker_servers import HOST, PASSWORD, USER, Certificates, Kafka, Mosquitto, Nats, RabbitMq, Redis, listening, relay
from cluster import Cluster
from drive_user import administer
from endpoint import Endpoint
from minio_start import MinioStart
from server import Server
from test_import_directory import SECRETS, minio
from test_replication import wait_until

CHANGES = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]
pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return Certificates(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(scope="module")
def brokers(tmp_path_factory, certificates):
    folder = tmp_path_factory.mktemp("brokers")
    programs = [program(folder / program.kind, certificates) for program in [RabbitMq, Nats, Mosquitto, Redis]]
    with ExitStack() as stack:
        for broker in programs:
            stack.callback(broker.stop)
            broker.start()
        for broker in programs:
            broker.wait()
        yield {broker.kind: broker for broker in [*programs, Kafka(certificates)]}


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    store = Store(tmp_path_factory.mktemp("store"))
    yield store
    store.server.stop()


class Store:
    """A bucket has the same name as its target and its destination in the broker."""

    def __init__(self, folder, **options):
        self.binary = Path(os.environ["ONGGI_BIN"])
        self.server = Server.start(self.binary, folder, tls=False, settings=[f"notifications.allowed_networks={HOST}/32"], **options)
        self.s3 = self.server.endpoint.boto3()

    def admin(self, *words):
        return administer(self.binary, self.server, *map(str, words))

    def add(self, name, broker, *flags, url=None, **options):
        credentials = {} if broker.kind == "kafka" else {"username": USER, "password": PASSWORD}
        words = [f"--option={option}={value}" for option, value in (credentials | broker.options(name) | options).items()]
        self.admin("notification-target", "add", name, url or broker.url(), *words, *flags)

    def connect(self, name, broker, *flags, events=CHANGES, **options):
        self.add(name, broker, *flags, **options)
        self.s3.create_bucket(Bucket=name)
        notify(self.s3, name, [f"{name}:{broker.kind}"], events)

    def write(self, name, sizes, key="hot"):
        for size in sizes:
            self.s3.put_object(Bucket=name, Key=key, Body=bytes(size))

    def target(self, name):
        return next(one for one in json.loads(self.admin("notification-target", "list", "--json"))["targets"] if one["name"] == name)

    def wait_for_problem(self, name, words, waiting):
        wait_until(f"{name} says {words}", lambda: words in (self.target(name)["problem"] or ""))
        assert self.target(name)["waiting"] == waiting

    def wait_for_delivery(self, name):
        try:
            wait_until("no event waits", lambda: self.target(name)["waiting"] == 0)
        except AssertionError as error:
            raise AssertionError(self.target(name)) from error


def notify(s3, bucket, ids, events=CHANGES):
    rules = [{"QueueArn": f"arn:minio:sqs::{target}", "Events": events} for target in ids]
    s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={"QueueConfigurations": rules})


def sizes(messages, key="hot"):
    """Returns the sizes of a key's versions, in the order of their first arrival."""
    objects = [message["Records"][0]["s3"]["object"] for message in messages]
    return list(dict.fromkeys(one.get("size") for one in objects if one["key"] == key))


def test_nothing_is_lost_while_brokers_are_killed_and_onggi_starts_without_them(store, brokers, certificates):
    tls = ["--broker-ca", certificates.ca, "--client-cert", certificates.client_cert, "--client-key", certificates.client_key]
    names = {f"outage-{kind}": broker for kind, broker in brokers.items()}
    for name, broker in names.items():
        broker.subscribe(name)
        if broker.kind == "kafka":
            store.connect(name, broker)
        else:
            store.connect(name, broker, *tls, url=broker.url(tls=True))
        store.write(name, range(5))
    for name, broker in names.items():
        store.wait_for_delivery(name)
        broker.stop()
    try:
        for name in names:
            store.write(name, range(5, 30))
            store.write(name, [1], key="옹기 +")
        store.server.restart()
        for name in names:
            store.wait_for_problem(name, HOST, waiting=26)
    finally:
        for broker in brokers.values():
            broker.start()
    for name, broker in names.items():
        broker.wait()
        store.wait_for_delivery(name)
        messages = broker.take(name)
        assert (name, sizes(messages), sizes(messages, "%EC%98%B9%EA%B8%B0+%2B")) == (name, list(range(30)), [1])
    # Each key range has a queue of its own.
    if divided_buckets.IS_ON:
        return
    with brokers["redis"].client() as client:
        assert client.info("commandstats")["cmdstat_rpush"]["calls"] == 2, "one event tests the connection, and all others follow at once"


def test_events_wait_for_the_right_password_and_the_right_authority(store, brokers, certificates):
    names = {f"password-{kind}": brokers[kind] for kind in ["amqp", "mqtt", "nats", "redis"]}
    client = ["--client-cert", certificates.client_cert, "--client-key", certificates.client_key]
    for name, broker in names.items():
        broker.subscribe(name)
        store.connect(name, broker, *client, url=broker.url(tls=True))
        store.write(name, [1])
    for name, broker in names.items():
        store.wait_for_problem(name, "UnknownIssuer", waiting=1)
        store.add(name, broker, password="wrong")
    for (name, broker), words in zip(names.items(), ["ACCESS_REFUSED", "NotAuthorized", "Authorization Violation", "WRONGPASS"], strict=True):
        store.wait_for_problem(name, words, waiting=1)
        store.add(name, broker, url=broker.url().replace("//", f"//{USER}:{PASSWORD}@"), username="", password="")
    for name, broker in names.items():
        store.wait_for_delivery(name)
        assert sizes(broker.take(name)) == [1]
    assert PASSWORD not in store.admin("notification-target", "list", "--json")
    stored = b"".join(path.read_bytes() for path in store.server.data_dir.parent.rglob("*.log"))
    assert b"password-redis:redis" in stored and PASSWORD.encode() not in stored


def test_events_wait_while_they_would_reach_nobody(store, brokers):
    reasons = {"amqp": "no queue is bound", "mqtt": "no subscriber", "nats": "no stream"}
    for kind in reasons:
        store.connect(f"nobody-{kind}", brokers[kind])
        store.write(f"nobody-{kind}", range(3))
        store.connect(f"discard-{kind}", brokers[kind], require_subscriber="off", **({"jetstream": "off"} if kind == "nats" else {}))
        store.write(f"discard-{kind}", [1])
    store.connect("nobody-core", brokers["nats"], jetstream="off")
    store.write("nobody-core", range(3))
    store.wait_for_problem("nobody-core", "no subscriber", waiting=3)
    arrived = {kind: [] for kind in reasons}
    with closing(brokers["nats"].connect("nobody-core")) as subscriber:
        for kind, reason in reasons.items():
            store.wait_for_problem(f"nobody-{kind}", reason, waiting=3)
            if kind == "mqtt":
                # This subscribes too. A waiting event may arrive before it returns.
                arrived[kind] = brokers[kind].take(f"nobody-{kind}")
            else:
                brokers[kind].subscribe(f"nobody-{kind}")
        assert sizes([subscriber.next_message() for _ in range(3)]) == [0, 1, 2]
    for kind in reasons:
        store.wait_for_delivery(f"discard-{kind}")
        store.wait_for_delivery(f"nobody-{kind}")
        assert sizes(arrived[kind] + brokers[kind].take(f"nobody-{kind}")) == [0, 1, 2]


def test_events_that_a_broker_refuses_wait_in_their_order(store, brokers):
    rabbit = brokers["amqp"]
    rabbit.subscribe("full", **{"x-max-length": 3, "x-overflow": "reject-publish"})
    with brokers["redis"].client() as client:
        client.set("wrong-type", "text")
        for name, kind in [("full", "amqp"), ("forbidden", "mqtt"), ("wrong-type", "redis")]:
            store.connect(name, brokers[kind])
            store.write(name, range(5))
        store.wait_for_problem("full", "refuses an event", waiting=2)
        arrived = rabbit.take("full")
        store.wait_for_problem("wrong-type", "WRONGTYPE", waiting=5)
        client.delete("wrong-type")
    store.wait_for_problem("forbidden", "NotAuthorized", waiting=5)
    store.admin("notification-target", "remove", "forbidden:mqtt")
    store.wait_for_delivery("full")
    store.wait_for_delivery("wrong-type")
    assert sizes(arrived + rabbit.take("full")) == sizes(brokers["redis"].take("wrong-type")) == list(range(5))


def test_events_that_are_too_large_hold_up_only_their_keys(store, brokers):
    # JSON and the form of a URL both make this character longer.
    large = "\x01" * 900
    for kind, count in [("amqp", 2), ("mqtt", 2), ("nats", 260)]:
        name = f"large-{kind}"
        brokers[kind].subscribe(name)
        store.connect(name, brokers[kind])
        for number in range(count):
            store.write(name, [1], key=f"{large}{number}")
        store.write(name, range(3))
        wait_until(f"the others have left {name}", lambda name=name, count=count: store.target(name)["waiting"] == count)
        assert sizes(brokers[kind].take(name)) == [0, 1, 2]
        assert store.target(name)["problem"]
        store.admin("notification-target", "remove", f"{name}:{kind}")
    wait_until("the log names the discarded events", lambda: "target was removed" in store.server.log.read_text())


def test_the_next_host_gets_the_events_if_the_first_has_become_a_replica(store, brokers):
    def replica(client):
        while command := client.recv(1 << 16):
            client.sendall(b"+OK\r\n" if b"AUTH" in command else b"-READONLY You can't write against a read only replica.\r\n")

    with listening(replica) as port:
        store.connect("failover", brokers["redis"], url=f"redis://{HOST}:{port},{HOST}:{brokers['redis'].port}")
        store.write("failover", range(3))
        store.wait_for_delivery("failover")
    assert sizes(brokers["redis"].take("failover")) == [0, 1, 2]


@divided_buckets.not_in_divided_buckets
def test_waiting_events_of_writes_and_reads_survive_a_crash_a_split_and_a_restore(brokers, tmp_path):
    redis, keys = brokers["redis"], ["a", "m", "z"]
    with ExitStack() as stack:

        def start(name, **options):
            (tmp_path / name).mkdir()
            started = Store(tmp_path / name, **options)
            stack.callback(started.server.stop)
            return started

        def assert_delivered(store):
            store.wait_for_delivery("kept")
            records = [message["Records"][0] for message in redis.take("kept")]
            for key in keys:
                names = [record["eventName"] for record in records if record["s3"]["object"]["key"] == key]
                assert names == ["ObjectCreated:Put", "ObjectAccessed:Get", "ObjectAccessed:Head", "ObjectRemoved:Delete"]

        old = start("old")
        with redis.client() as client:
            client.set("kept", "not a list")
            old.connect("kept", redis, events=[*CHANGES, "s3:ObjectAccessed:*"])
            for key in keys:
                old.write("kept", [1], key)
                old.s3.get_object(Bucket="kept", Key=key)["Body"].read()
            for boundary in ["k", "s"]:
                old.admin("bucket", "split", "kept", "--at", boundary)
            for key in keys:
                old.s3.head_object(Bucket="kept", Key=key)
                old.s3.delete_object(Bucket="kept", Key=key)
            old.server.restart()
            old.wait_for_problem("kept", "WRONGTYPE", waiting=12)
            warning = "12 events wait for the notification target kept:redis"
            wait_until("the status warns", lambda: warning in old.admin("status", "--json"))
            old.admin("backup", "create", tmp_path / "backup")
            client.delete("kept")
        assert_delivered(old)

        same_key = start("same-key", master_key=(old.server.data_dir / "master-key").read_text().strip())
        same_key.admin("backup", "restore", tmp_path / "backup")
        assert_delivered(same_key)

        other_key = start("other-key")
        other_key.admin("backup", "restore", tmp_path / "backup", "--without-master-key")
        other_key.wait_for_problem("kept", "add the target again", waiting=12)
        other_key.add("kept", redis)
        assert_delivered(other_key)


def test_another_machine_sends_the_waiting_events_of_a_killed_leader(brokers, tmp_path):
    redis = brokers["redis"]
    cluster = Cluster(Path(os.environ["ONGGI_BIN"]), tmp_path, [f"notifications.allowed_networks={HOST}/32"])

    def client_of(member):
        return Endpoint(f"http://{HOST}:{member.s3_port}", *cluster.keys).boto3()

    def write(member, sizes):
        s3 = client_of(member)
        for size in sizes:
            s3.put_object(Bucket="three", Key="hot", Body=bytes(size))

    def sender():
        return next((one for one in cluster.members if "10 events wait" in str(one.admin("status")["warnings"])), None)

    with ExitStack() as stack, redis.client() as client:
        stack.callback(cluster.kill)
        first, *_ = (cluster.add_member() for _ in range(3))
        cluster.wait_until_settled(copies=3)
        client.set("three", "not a list")
        url = redis.url().replace("//", f"//{USER}:{PASSWORD}@")
        first.admin("notification-target", "add", "three", url, "--option=key=three", "--option=format=access")
        client_of(first).create_bucket(Bucket="three")
        notify(client_of(first), "three", ["three:redis"])
        write(first, range(10))
        wait_until("the leader reports the events", sender).kill()
        survivor = next(one for one in cluster.members if one.is_running())
        write(survivor, range(10, 20))
        client.delete("three")
        wait_until("no event waits", lambda: survivor.admin("notification-target", "list")["targets"][0]["waiting"] == 0)
    assert sizes(redis.take("three")) == list(range(20))


def test_both_versions_of_mqtt_with_both_kinds_of_qos(store, brokers):
    mosquitto = brokers["mqtt"]

    def only_3_1_1(client):
        connect = client.recv(1024)
        if b"MQTT\x05" in connect:
            client.sendall(bytes([0x20, 2, 0, 1]))
        else:
            relay(client, mosquitto.port, connect)

    with listening(only_3_1_1) as port:
        old = f"mqtt://{HOST}:{port}"
        cases = {"old-1": {"url": old}, "old-2": {"url": old, "qos": 2}, "new-2": {"qos": 2}}
        for name, options in cases.items():
            mosquitto.subscribe(name)
            store.connect(name, mosquitto, **options)
            store.write(name, range(50))
        for name in cases:
            store.wait_for_delivery(name)
            assert sizes(mosquitto.take(name)) == list(range(50))


def test_kafka_changes_its_leaders_and_lacks_replicas(store, brokers):
    kafka, not_enough_replicas = brokers["kafka"], 19
    kafka.subscribe("leaders")
    # The first host of the URL is away.
    with listening(lambda _: None) as port:
        store.connect("leaders", kafka, url=f"kafka://{HOST}:{port},{kafka.addresses}")
        for leader in [1, -1, 2]:
            for partition in range(4):
                kafka.mock("partition_set_leader", "leaders", partition, leader)
            if leader == 2:
                kafka.mock("partition_push_request_errors", "leaders", 0, Kafka.PRODUCE, 1, not_enough_replicas)
            for key in "abcd":
                store.write("leaders", [10 + leader], key)
            if leader == -1:
                store.wait_for_problem("leaders", "has no leader", waiting=4)
            else:
                store.wait_for_delivery("leaders")
    messages = kafka.take("leaders")
    assert [sizes(messages, key) for key in "abcd"] == [[11, 9, 12]] * 4
    assert {message["partition"] for message in messages} == {0, 1, 2, 3}


def test_kafka_with_tls_and_sasl(store, certificates):
    kafka = Kafka(certificates, brokers=1)
    for mechanism in ["plain", "scram-sha-256", "scram-sha-512"]:
        acks = []
        kafka.subscribe(mechanism)
        with kafka.behind_proxy(mechanism, acks) as url:
            options = {"url": url, "username": USER, "sasl_mechanism": mechanism}
            store.connect(mechanism, kafka, "--broker-ca", certificates.ca, password="wrong", **options)
            store.write(mechanism, range(10))
            store.wait_for_problem(mechanism, "SaslAuthenticationFailed", waiting=10)
            store.add(mechanism, kafka, "--broker-ca", certificates.ca, "--password", PASSWORD, **options)
            store.wait_for_delivery(mechanism)
        assert (sizes(kafka.take(mechanism)), acks) == (list(range(10)), [-1, -1])


def test_an_address_outside_the_allowed_networks_is_never_called(store, certificates):
    kafka, calls = Kafka(certificates, brokers=1), []
    kafka.subscribe("guarded")
    with listening(calls.append, "127.0.0.2") as port, kafka.advertising("127.0.0.2", port):
        with pytest.raises(subprocess.CalledProcessError) as refused:
            store.add("guarded", kafka, url=f"{kafka.url()},127.0.0.2:{port}")
        assert "notifications.allowed_networks" in refused.value.stderr
        store.connect("guarded", kafka)
        store.write("guarded", [1])
        store.wait_for_problem("guarded", "notifications.allowed_networks", waiting=1)
    store.wait_for_delivery("guarded")
    assert calls == []


def test_the_setup_file_declares_brokers(store, brokers, tmp_path):
    (tmp_path / "password").write_text(PASSWORD + "\n")
    (tmp_path / "setup.toml").write_text(f"""
        [brokers.declared]
        url = "{brokers["redis"].url()}"
        key = "declared"
        username = "{USER}"
        password = {{ file = "{tmp_path}/password" }}
        [buckets.declared]
        notifications = "declared:redis"
    """)
    assert "set broker declared" in store.admin("apply", tmp_path / "setup.toml")
    assert "broker" not in store.admin("apply", tmp_path / "setup.toml")
    for key in ["kept", "gone"]:
        store.write("declared", [1, 2], key)
    store.s3.delete_object(Bucket="declared", Key="gone")
    store.wait_for_delivery("declared")
    with brokers["redis"].client() as client:
        assert {key: sizes([json.loads(text)], "kept") for key, text in client.hgetall("declared").items()} == {"declared/kept": [2]}
    with pytest.raises(ClientError, match="InvalidArgument"):
        notify(store.s3, "declared", ["declared:kafka"])


def test_after_a_takeover_the_brokers_get_what_they_got_from_minio(brokers, tmp_path):
    login = f"username={USER} password={PASSWORD}"
    amqp_url = brokers["amqp"].url().replace("//", f"//{USER}:{PASSWORD}@")
    redis = f"address={HOST}:{brokers['redis'].port} user={USER} password={PASSWORD}"
    settings = {
        "amqp": f"url={amqp_url} exchange=same exchange_type=direct routing_key=events durable=on",
        "kafka": f"brokers={brokers['kafka'].addresses} topic=same",
        "mqtt": f"broker=tcp://{HOST}:{brokers['mqtt'].port} topic=same qos=1 {login}",
        "nats": f"address={HOST}:{brokers['nats'].port} subject=same jetstream=on {login}",
        "redis": f"{redis} key=same format=access",
    }
    variables = {}
    for kind in ["kafka", "mqtt", "nats"]:
        pairs = (word.split("=") for word in f"enable=on {settings[kind]}".split())
        variables |= {f"MINIO_NOTIFY_{kind}_{key}_SAME".upper(): value for key, value in pairs}
    stored = {"amqp:SAME": settings["amqp"], "redis:SAME": settings["redis"], "redis:HASH": f"{redis} key=hash format=namespace"}
    for broker in brokers.values():
        broker.subscribe("same")

    def observe(s3):
        keys = ["a b+é/c", "gone", "k1", "k2", "k3"]
        for key in keys:
            s3.put_object(Bucket="same", Key=key, Body=b"clay", Metadata={"my-key": "v"})
        seen = {kind: [] for kind in brokers}

        def have_arrived(count):
            for kind, broker in brokers.items():
                seen[kind] += broker.take("same")
            return all(len(messages) >= count for messages in seen.values())

        wait_until("the writes have arrived", lambda: have_arrived(len(keys)))
        s3.delete_object(Bucket="same", Key="gone")
        s3.head_object(Bucket="same", Key="k1")
        wait_until("all events have arrived", lambda: have_arrived(len(keys) + 2))
        with brokers["redis"].client() as client:
            wait_until("the hash is complete", lambda: client.hlen("hash") == 4 and "Head" in client.hget("hash", "same/k1"))
            seen["hash"] = [json.loads(text) | {"field": field} for field, text in client.hgetall("hash").items()]
            client.delete("hash")
        return {kind: sorted(map(comparable, messages), key=lambda one: json.dumps(one, sort_keys=True)) for kind, messages in seen.items()}

    (tmp_path / "onggi").mkdir()
    start = MinioStart(tmp_path / "onggi", [str(tmp_path / "disk")], **SECRETS, **variables)
    with minio(tmp_path / "disk", start, tmp_path, **variables) as move:
        alias = {"MC_HOST_old": move.old.meta.endpoint_url.replace("//", "//minio:minio-secret@")}
        for target, words in stored.items():
            start.run("mc", "admin", "config", "set", "old", f"notify_{target}", *words.split(), **alias)
    with minio(tmp_path / "disk", start, tmp_path, **variables) as move:
        move.old.create_bucket(Bucket="same")
        notify(move.old, "same", [*(f"SAME:{kind}" for kind in brokers), "HASH:redis"], [*CHANGES, "s3:ObjectAccessed:Head"])
        from_minio = observe(move.old)
    with start:
        s3 = start.endpoint.boto3()
        wait_until("the takeover is complete", lambda: "onggi ready" in start.server.log.read_text())
        assert observe(s3) == from_minio

        brokers["amqp"].subscribe("later")
        start.mc("admin", "config", "set", "s", "notify_amqp:later", f"url={amqp_url}", "routing_key=later", "internal=false")
        assert "arn:minio:sqs::later:amqp" in start.answers("admin", "info", "s")[0]["info"]["sqsARN"]
        notify(s3, "same", ["later:amqp"])
        s3.put_object(Bucket="same", Key="hot", Body=b"x")
        assert sizes(wait_until("it has arrived", lambda: brokers["amqp"].take("later"))) == [1]
        shown = "".join(start.mc("admin", "config", "get", "s", f"notify_{kind}") for kind in brokers)
        assert "routing_key=later" in shown and PASSWORD not in shown
        start.mc("admin", "config", "set", "s", "notify_amqp:later", "require_subscriber=off")
        assert "require_subscriber=off" in start.mc("admin", "config", "get", "s", "notify_amqp:later")
        assert "internal" in start.mc("--json", "admin", "config", "set", "s", "notify_amqp:later", "internal=on", status=1)
        assert "`topic`" in start.mc("--json", "admin", "config", "set", "s", "notify_kafka:half", f"brokers={HOST}:1", status=1)
        start.mc("admin", "config", "reset", "s", "notify_amqp:later")
        with pytest.raises(ClientError, match="InvalidArgument"):
            notify(s3, "same", ["later:amqp"])


def comparable(value):
    """Empties the fields that differ between two requests or two servers."""
    varying = ["eventTime", "EventTime", "sequencer", "x-amz-id-2", "x-amz-request-id", "x-minio-deployment-id", "x-minio-origin-endpoint"]
    if isinstance(value, dict):
        return {name: "" if name in [*varying, "userAgent"] else comparable(inner) for name, inner in value.items()}
    return [comparable(inner) for inner in value] if isinstance(value, list) else value

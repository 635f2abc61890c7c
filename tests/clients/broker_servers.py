"""Runs Debian's RabbitMQ, NATS, mosquitto and Redis, and librdkafka's mock of a Kafka cluster.

Each has a plain port, a port with TLS, and one user. A destination is a queue, topic, subject or key. `subscribe` makes the
broker keep the messages of a destination, and `take` returns those that have arrived since its last call.
"""

import base64
import ctypes
import hashlib
import hmac
import json
import os
import secrets
import select
import signal
import socket
import socketserver
import ssl
import struct
import subprocess
import threading
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import confluent_kafka
import pika
import redis
from paho.mqtt import client as paho

from server import free_ports
from test_replication import wait_until

USER, PASSWORD = "onggi", "s3cr3t-of-the-broker"
HOST = "127.0.0.1"
# The limit of RabbitMQ, NATS and mosquitto.
MESSAGE_BYTES_MAX = 4096


class Certificates:
    def __init__(self, folder: Path):
        def issue(name, *options):
            cert, key = folder / f"{name}.pem", folder / f"{name}.key"
            command = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name}".split()
            subprocess.run([*command, "-out", cert, "-keyout", key, *options], capture_output=True, check=True)
            return cert, key

        # RabbitMQ does not accept the client certificates of `trustme`.
        self.ca, ca_key = issue("authority")
        leaf = ["-CA", self.ca, "-CAkey", ca_key, "-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName=IP:{HOST}"]
        self.cert, self.key = issue("broker", *leaf)
        self.client_cert, self.client_key = issue("client", *leaf)


class Program:
    """A broker that is a process. Its port with TLS requires a client certificate."""

    def __init__(self, folder: Path, certificates: Certificates):
        folder.mkdir()
        self.folder, self.tls = folder, certificates
        self.port, self.tls_port = free_ports(2)
        self.processes = []

    def url(self, tls=False) -> str:
        return f"{self.tls_scheme}://{HOST}:{self.tls_port}" if tls else f"{self.kind}://{HOST}:{self.port}"

    def spawn(self, *command, **variables):
        environment = {"HOME": str(self.folder), "PATH": os.environ["PATH"] + ":/usr/sbin", "LANG": "C.UTF-8"} | variables
        with (self.folder / "log").open("a") as log:
            options = {"env": environment, "cwd": self.folder, "stdout": log, "stderr": log, "start_new_session": True}
            self.processes.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, **options))

    def wait(self):
        def listens():
            assert all(process.poll() is None for process in self.processes), (self.folder / "log").read_text()[-3000:]
            with suppress(OSError), socket.create_connection((HOST, self.port)), socket.create_connection((HOST, self.tls_port)):
                return True

        wait_until(f"{self.kind} listens", listens)

    def stop(self, how=signal.SIGKILL):
        while self.processes:
            process = self.processes.pop()
            with suppress(ProcessLookupError):
                os.killpg(process.pid, how)
            process.wait()


class RabbitMq(Program):
    kind, tls_scheme = "amqp", "amqps"

    def start(self):
        (self.folder / "rabbitmq.conf").write_text(f"""listeners.tcp.1 = {HOST}:{self.port}
listeners.ssl.1 = {HOST}:{self.tls_port}
ssl_options.cacertfile = {self.tls.ca}
ssl_options.certfile = {self.tls.cert}
ssl_options.keyfile = {self.tls.key}
ssl_options.verify = verify_peer
ssl_options.fail_if_no_peer_cert = true
default_user = {USER}
default_pass = {PASSWORD}
max_message_size = {MESSAGE_BYTES_MAX}
""")
        epmd_port, cluster_port = map(str, free_ports(2))
        # Otherwise, Erlang would start this daemon itself, and leave it running.
        self.spawn("epmd", "-address", HOST, "-port", epmd_port)
        self.spawn(
            "/usr/lib/rabbitmq/bin/rabbitmq-server",
            ERL_EPMD_PORT=epmd_port,
            ERL_EPMD_ADDRESS=HOST,
            RABBITMQ_DIST_PORT=cluster_port,
            RABBITMQ_NODENAME="tests@localhost",
            RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
            RABBITMQ_CONFIG_FILE=str(self.folder / "rabbitmq.conf"),
            RABBITMQ_ENABLED_PLUGINS_FILE=str(self.folder / "plugins"),
            RABBITMQ_MNESIA_BASE=str(self.folder / "data"),
            RABBITMQ_LOG_BASE=str(self.folder),
            RABBITMQ_LOGS="-",
        )

    def options(self, name):
        return {"exchange": name, "exchange_type": "direct", "routing_key": "events"}

    @contextmanager
    def channel(self):
        with pika.BlockingConnection(pika.URLParameters(f"amqp://{USER}:{PASSWORD}@{HOST}:{self.port}")) as connection:
            yield connection.channel()

    def subscribe(self, name, **arguments):
        with self.channel() as channel:
            channel.exchange_declare(name, "direct", durable=True)
            channel.queue_declare(name, durable=True, arguments=arguments)
            channel.queue_bind(name, name, "events")

    def take(self, name):
        messages = []
        with self.channel() as channel:
            while (delivery := channel.basic_get(name, auto_ack=True))[0]:
                _, properties, body = delivery
                messages.append(json.loads(body) | {"headers": properties.headers, "type": properties.content_type})
        return messages


class Nats(Program):
    """With JetStream. Its port with TLS is the same as the plain one."""

    kind, tls_scheme = "nats", "nats+tls"

    def start(self):
        self.tls_port = self.port
        (self.folder / "nats.conf").write_text(f"""listen: "{HOST}:{self.port}"
allow_non_tls: true
max_payload: {MESSAGE_BYTES_MAX}
tls {{ ca_file: "{self.tls.ca}", cert_file: "{self.tls.cert}", key_file: "{self.tls.key}", verify: true }}
authorization {{ user: "{USER}", password: "{PASSWORD}" }}
jetstream {{ store_dir: "{self.folder}", max_file_store: 1GB }}
""")
        self.spawn("nats-server", "-c", "nats.conf")

    def options(self, name):
        return {"subject": name, "jetstream": "on"}

    def connect(self, subject):
        return NatsClient(self.port, subject)

    def request(self, subject, document):
        with closing(self.connect("answer")) as client:
            body = json.dumps(document)
            client.send(f"PUB $JS.API.{subject} answer {len(body)}\r\n{body}\r\n")
            return client.next_message()

    def subscribe(self, name):
        assert "error" not in self.request(f"STREAM.CREATE.{name}", {"name": name, "subjects": [name]})

    def take(self, name):
        messages = []
        while stored := self.request(f"STREAM.MSG.GET.{name}", {"seq": 1, "next_by_subj": name}).get("message"):
            messages.append(json.loads(base64.b64decode(stored["data"])))
            self.request(f"STREAM.MSG.DELETE.{name}", {"seq": stored["seq"], "no_erase": True})
        return messages


class NatsClient:
    """A subscriber of one subject."""

    def __init__(self, port, subject):
        self.socket = socket.create_connection((HOST, port), timeout=60)
        self.lines = self.socket.makefile("rb")
        self.send(f"CONNECT {json.dumps({'user': USER, 'pass': PASSWORD, 'verbose': False})}\r\nSUB {subject} 1\r\n")

    def send(self, text):
        self.socket.sendall(text.encode())

    def next_message(self):
        next(line for line in self.lines if line.startswith(b"MSG "))
        return json.loads(next(self.lines))

    def close(self):
        self.lines.close()
        self.socket.close()


class Mosquitto(Program):
    """Nobody may publish to the topic `forbidden`."""

    kind, tls_scheme = "mqtt", "mqtts"

    def start(self):
        subprocess.run(["mosquitto_passwd", "-b", "-c", self.folder / "passwords", USER, PASSWORD], check=True)
        (self.folder / "acl").write_text(f"user {USER}\ntopic deny forbidden\ntopic readwrite #\n")
        (self.folder / "mosquitto.conf").write_text(f"""user root
persistence true
message_size_limit {MESSAGE_BYTES_MAX}
password_file passwords
acl_file acl
listener {self.port} {HOST}
listener {self.tls_port} {HOST}
cafile {self.tls.ca}
certfile {self.tls.cert}
keyfile {self.tls.key}
require_certificate true
""")
        self.spawn("mosquitto", "-c", "mosquitto.conf")

    def stop(self):
        # It saves its sessions when it ends.
        super().stop(signal.SIGTERM)

    def options(self, name):
        return {"topic": name}

    def subscribe(self, name):
        assert self.take(name) == []

    def take(self, name):
        bodies, end = [], f"end {secrets.token_hex()}".encode()

        def receive(client, _data, message):
            # A message after the end stays with the broker, because its acknowledgement could be lost with the connection.
            if end not in bodies:
                bodies.append(message.payload)
                client.ack(message.mid, message.qos)

        client = paho.Client(paho.CallbackAPIVersion.VERSION2, name, clean_session=False, manual_ack=True)
        client.username_pw_set(USER, PASSWORD)
        client.on_message = receive
        client.connect(HOST, self.port)
        client.subscribe(name, qos=1)
        client.publish(name, end, qos=1)
        while end not in bodies:
            assert client.loop() == 0
        # The broker answers this after it has read all acknowledgements, so it will deliver none of these messages again.
        last = client.publish("sync", qos=1)
        while not last.is_published():
            assert client.loop() == 0
        client.disconnect()
        return [json.loads(body) for body in bodies if body != end]


class Redis(Program):
    kind, tls_scheme = "redis", "rediss"

    def start(self):
        tls = f"--tls-port {self.tls_port} --tls-ca-cert-file {self.tls.ca} --tls-cert-file {self.tls.cert} --tls-key-file {self.tls.key}"
        users = f"--user default off --user {USER} on >{PASSWORD} ~* +@all"
        self.spawn(*f"redis-server --bind {HOST} --port {self.port} --appendonly yes {tls} {users}".split())

    def options(self, name):
        return {"key": name, "format": "access"}

    def client(self):
        return redis.Redis(HOST, self.port, username=USER, password=PASSWORD, decode_responses=True, protocol=2)

    def subscribe(self, name):
        pass

    def take(self, name):
        with self.client() as client:
            entries = [entry for text in client.lpop(name, 100_000) or [] for entry in json.loads(text)]
        return [{"Records": entry.pop("Event")} | entry for entry in entries]


class Kafka:
    """A topic has four partitions. The mock has neither TLS nor users; `behind_proxy` adds them."""

    kind = "kafka"
    PRODUCE = 0

    def __init__(self, certificates: Certificates, brokers=3):
        self.tls, self.brokers, self.offsets = certificates, range(1, brokers + 1), {}
        self.librdkafka = ctypes.CDLL(str(next(Path(confluent_kafka.__file__).parents[1].glob("confluent_kafka.libs/librdkafka*"))))
        self.librdkafka.rd_kafka_new.restype = self.librdkafka.rd_kafka_mock_cluster_new.restype = ctypes.c_void_p
        self.librdkafka.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
        handle = ctypes.c_void_p(self.librdkafka.rd_kafka_new(0, None, ctypes.create_string_buffer(512), ctypes.c_size_t(512)))
        self.cluster = ctypes.c_void_p(self.librdkafka.rd_kafka_mock_cluster_new(handle, brokers))
        self.addresses = self.mock("cluster_bootstraps").decode()

    def mock(self, function, *arguments):
        arguments = [argument.encode() if isinstance(argument, str) else argument for argument in arguments]
        return getattr(self.librdkafka, f"rd_kafka_mock_{function}")(self.cluster, *arguments)

    def url(self):
        return f"kafka://{self.addresses}"

    def start(self):
        for broker in self.brokers:
            self.mock("broker_set_up", broker)

    def wait(self):
        pass

    def stop(self):
        for broker in self.brokers:
            self.mock("broker_set_down", broker)

    def options(self, name):
        return {"topic": name}

    def subscribe(self, name):
        self.mock("topic_create", name, 4, len(self.brokers))

    def take(self, name):
        settings = {"bootstrap.servers": self.addresses, "group.id": name, "check.crcs": True, "enable.partition.eof": True}
        messages, ended = [], set()
        with closing(confluent_kafka.Consumer(settings | {"enable.auto.commit": False, "fetch.wait.max.ms": 10})) as consumer:
            consumer.assign([confluent_kafka.TopicPartition(name, part, self.offsets.get((name, part), 0)) for part in range(4)])
            while len(ended) < 4:
                message = consumer.poll(60)
                if message.error():
                    assert message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF, message.error()
                    ended.add(message.partition())
                else:
                    self.offsets[name, message.partition()] = message.offset() + 1
                    messages.append(json.loads(message.value()) | {"key": message.key().decode(), "partition": message.partition()})
        return messages

    @contextmanager
    def advertising(self, host, port):
        """The first broker names this address as its own."""
        self.mock("broker_set_host_port", 1, host, port)
        try:
            yield
        finally:
            self.mock("broker_set_host_port", 1, HOST, self.first_port())

    def first_port(self):
        return int(self.addresses.split(",")[0].rpartition(":")[2])

    @contextmanager
    def behind_proxy(self, mechanism, acks):
        """Yields a URL that needs TLS and SASL. `acks` gets that field of each produce request."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.tls.cert, self.tls.key)

        def serve(plain):
            with context.wrap_socket(plain, server_side=True) as client, socket.create_connection((HOST, self.first_port())) as broker:
                authenticate(client, mechanism)
                while True:
                    key, header, body = kafka_request(client)
                    if key == self.PRODUCE:
                        acks.append(struct.unpack_from(">hh", body)[1])
                    broker.sendall(sized(header + body))
                    client.sendall(sized(read_sized(broker)))

        with listening(serve) as port, self.advertising(HOST, port):
            yield f"kafka+tls://{HOST}:{port}"


def authenticate(client, mechanism):
    """The server's side of Kafka's SASL. Raises `ConnectionError` for wrong credentials."""

    def step(answer):
        key, header, body = kafka_request(client)
        assert key == 36
        reply = answer(body[4:].decode())
        client.sendall(sized(header[4:8] + struct.pack(">hh", 58 if reply is None else 0, -1) + sized((reply or "").encode())))
        if reply is None:
            raise ConnectionError
        return body[4:].decode()

    key, header, body = kafka_request(client)
    assert (key, body[2:].decode()) == (17, mechanism.upper())
    client.sendall(sized(header[4:8] + struct.pack(">hi", 0, 0)))
    if mechanism == "plain":
        step(lambda text: "" if text == f"\0{USER}\0{PASSWORD}" else None)
        return
    digest = mechanism.removeprefix("scram-").replace("-", "")
    salted = hashlib.pbkdf2_hmac(digest, PASSWORD.encode(), b"salt", 4096)

    def challenge(first):
        return f"r={first.removeprefix(f'n,,n={USER},r=')}more,s=c2FsdA==,i=4096"

    def verify(last):
        without_proof, _, proof = last.partition(",p=")
        signed = f"{first[3:]},{challenge(first)},{without_proof}".encode()
        client_key = hmac.digest(salted, b"Client Key", digest)
        signature = hmac.digest(hashlib.new(digest, client_key).digest(), signed, digest)
        if base64.b64decode(proof) == bytes(a ^ b for a, b in zip(client_key, signature, strict=True)):
            return "v=" + base64.b64encode(hmac.digest(hmac.digest(salted, b"Server Key", digest), signed, digest)).decode()
        return None

    first = step(challenge)
    step(verify)


def kafka_request(connection):
    request = read_sized(connection)
    key, _, _, client_id_bytes = struct.unpack_from(">hhih", request)
    return key, request[: 10 + client_id_bytes], request[10 + client_id_bytes :]


def sized(data):
    return struct.pack(">i", len(data)) + data


def read_sized(connection):
    def read(count):
        data = b""
        while len(data) < count:
            if not (part := connection.recv(count - len(data))):
                raise ConnectionError
            data += part
        return data

    return read(struct.unpack(">i", read(4))[0])


def relay(client, port, first=b""):
    """Copies bytes both ways, until one side closes."""
    with socket.create_connection((HOST, port)) as broker:
        broker.sendall(first)
        while True:
            for source in select.select([client, broker], [], [])[0]:
                if not (data := source.recv(1 << 16)):
                    return
                (broker if source is client else client).sendall(data)


@contextmanager
def listening(serve, host=HOST):
    """Calls `serve` with each connection. Yields the port."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with suppress(OSError):
                serve(self.request)

    with socketserver.ThreadingTCPServer((host, 0), Handler) as server:
        server.daemon_threads, server.block_on_close = True, False
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()

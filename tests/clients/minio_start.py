"""Runs Onggi as compose files run MinIO: under that name, with its arguments and its variables."""

import json
import os
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Self

import divided_buckets
from endpoint import Endpoint
from server import Server, free_ports

USER, PASSWORD = "minio", "a password"


class MinioStart:
    def __init__(self, folder: Path, arguments: Sequence[str] = ("data",), **variables: str):
        self.folder, self.arguments = folder, arguments
        self.variables = {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD} | variables
        self.port, self.console_port = free_ports(2)
        self.console = f"http://127.0.0.1:{self.console_port}"
        user, password = (self.variables[name] or "minioadmin" for name in ["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"])
        self.endpoint = Endpoint(f"http://127.0.0.1:{self.port}", user, password)
        self.run = self.endpoint.runner(Path(tempfile.mkdtemp(dir=folder)))

    def launch(self) -> Server:
        """Does not wait until it serves."""
        program, log = self.folder / "minio", self.folder / "minio.log"
        if not program.exists():
            program.symlink_to(Path(os.environ["ONGGI_BIN"]).resolve())
        addresses = ["--address", f"127.0.0.1:{self.port}", "--console-address", f"127.0.0.1:{self.console_port}"]
        command = [program, "server", *self.arguments, *addresses]
        environment = {"HOME": str(self.folder)} | divided_buckets.SETTINGS | self.variables

        def launch() -> subprocess.Popen:
            with log.open("ab") as output:
                return subprocess.Popen(
                    command, env=environment, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=output, stderr=output
                )

        self.server = Server(self.endpoint, launch(), log, self.console, self.folder / "data" / ".onggi", launch)
        return self.server

    def __enter__(self) -> Self:
        self.launch()
        try:
            self.server._wait_until_serving()
            self.mc("alias", "set", "s", self.endpoint.url, self.endpoint.access_key, self.endpoint.secret_key)
        except BaseException:
            self.server.process.kill()
            self.server.process.wait()
            raise
        return self

    def __exit__(self, *_) -> None:
        self.server.stop()

    def mc(self, *arguments, status: int = 0) -> str:
        return self.run("mc", *arguments, status=status)

    def answers(self, *arguments, status: int = 0) -> list[dict]:
        return [json.loads(line) for line in self.mc("--json", *arguments, status=status).splitlines()]

    def keys(self, access_key: str, secret_key: str) -> Endpoint:
        return Endpoint(self.endpoint.url, access_key, secret_key)

"""Runs OpenLDAP and a Samba domain controller on loopback, with all their files in one folder."""

import base64
import os
import shutil
import signal
import socket
import subprocess
from contextlib import suppress
from pathlib import Path

from server import free_ports
from test_replication import wait_until

BASE, PASSWORD = "dc=kiln,dc=test", "A pass+word & (1)"
# Debian has the servers where only root looks.
PATH = {"PATH": f"{os.environ['PATH']}:/usr/sbin"}


def run(*command, input=None, **variables) -> str:
    done = subprocess.run(command, input=input, env=os.environ | PATH | variables, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


class Directory:
    """Has a certificate for its address from an authority of its own."""

    def __init__(self, folder: Path, host: str, ports: list[int], admin: str):
        self.folder, self.host, self.ports, self.admin, self.process = folder, host, ports, admin, None
        self.url, self.tls_url = f"ldap://{host}:{ports[0]}", f"ldaps://{host}:{ports[1]}"
        self.ca, self.key, self.certificate, self.password_file = (folder / name for name in ["ca.pem", "key.pem", "cert.pem", "password"])
        self.password_file.write_text(PASSWORD + "\n")
        new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        run(*new, "-subj", "/CN=authority", "-keyout", folder / "ca-key.pem", "-out", self.ca)
        signed = ["-CA", self.ca, "-CAkey", folder / "ca-key.pem", "-addext", "basicConstraints=CA:FALSE"]
        run(*new, *signed, "-subj", f"/CN={host}", "-addext", f"subjectAltName=IP:{host}", "-keyout", self.key, "-out", self.certificate)

    def launch(self, *command) -> None:
        log = self.folder / "log"
        with log.open("ab") as output:
            pipes = {"stdin": subprocess.PIPE, "stdout": output, "stderr": output}
            self.process = subprocess.Popen(command, env=os.environ | PATH, start_new_session=True, **pipes)

        def listens():
            assert self.process.poll() is None, log.read_text()
            with socket.socket() as probe:
                return probe.connect_ex((self.host, self.ports[1])) == 0

        wait_until("the directory listens", listens)

    def stop(self) -> None:
        if self.process and self.process.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGTERM)
            self.process.communicate(timeout=60)

    def tool(self, name: str, *arguments: str, input=None) -> str:
        return run(name, "-x", "-H", self.tls_url, "-D", self.admin, "-w", PASSWORD, *arguments, input=input, LDAPTLS_CACERT=str(self.ca))

    def add(self, dn: str, **attributes) -> str:
        lines = [f"{name}: {one}" for name, value in attributes.items() for one in (value if isinstance(value, list) else [value])]
        self.tool("ldapadd", input="\n".join([f"dn: {dn}", *lines, ""]))
        return dn

    def change(self, dn: str, how: str, attribute: str, value=None) -> None:
        line = "" if value is None else f"{attribute}: {value}\n"
        self.tool("ldapmodify", input=f"dn: {dn}\nchangetype: modify\n{how}: {attribute}\n{line}")


class Slapd(Directory):
    """Only `reader` may search. As in Active Directory, a bind with a name and no password succeeds."""

    reader = f"cn=reader,{BASE}"

    def __init__(self, folder: Path):
        super().__init__(folder, "127.0.0.1", free_ports(2), f"cn=admin,{BASE}")
        schemas = "\n".join(f"include /etc/ldap/schema/{name}.schema" for name in ["core", "cosine", "nis", "inetorgperson"])
        self.settings = f"""{schemas}
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload ppolicy
allow bind_anon_dn
TLSCertificateFile {self.certificate}
TLSCertificateKeyFile {self.key}
database mdb
directory {folder}
dbnosync
suffix {BASE}
rootdn {self.admin}
rootpw "{PASSWORD}"
overlay ppolicy
access to attrs=userPassword by * auth
"""

    def start(self, *hidden: str, access="auth") -> None:
        """`hidden` is what the reader may not see, as in `access to` lines. A running server is restarted."""
        self.stop()
        rules = [f"access to {what} by * {access}" for what in hidden]
        (self.folder / "slapd.conf").write_text("\n".join([self.settings, *rules, f"access to * by dn.exact={self.reader} read by * auth\n"]))
        self.launch("slapd", "-d", "none", "-f", self.folder / "slapd.conf", "-h", f"{self.url} {self.tls_url}")

    def found(self) -> None:
        self.start()
        self.add(BASE, objectClass=["dcObject", "organization"], o="Kiln")
        self.add(self.reader, objectClass="person", sn="reader", userPassword=PASSWORD)
        for unit in ["people", "groups", "former"]:
            self.add(f"ou={unit},{BASE}", objectClass="organizationalUnit")

    def hire(self, name: str) -> str:
        """The DN has characters that mean something in a filter."""
        dn = rf"cn=김\, {name} (*),ou=people,{BASE}"
        return self.add(dn, objectClass="inetOrgPerson", sn=name, uid=name, mail=f"{name}@kiln.test", userPassword=PASSWORD)

    def group(self, name: str, *members: str) -> str:
        return self.add(f"cn={name},ou=groups,{BASE}", objectClass="groupOfNames", member=[self.admin, *members])


class Samba(Directory):
    """Its ports are fixed, so it needs root, and takes a loopback address of its own."""

    def __init__(self, folder: Path):
        host = f"127.77.{os.getpid() >> 8 & 255}.{os.getpid() % 254 + 1}"
        super().__init__(folder, host, [389, 636], "Administrator@kiln.test")

    def start(self) -> None:
        domain = self.folder / "domain"
        run("cp", "-a", "--sparse=always", provisioned(), domain)
        places = ["lock directory", "state directory", "cache directory", "pid directory", "ncalrpc dir", "binddns dir"]
        settings = {
            "server role": "active directory domain controller", "realm": "KILN.TEST", "workgroup": "KILN", "netbios name": "DC",
            "server services": "ldap", "interfaces": f"{self.host}/8", "bind interfaces only": "yes",
            "private dir": domain / "private", "log file": self.folder / "log", **dict.fromkeys(places, domain / "state"),
            "tls keyfile": self.key, "tls certfile": self.certificate, "tls cafile": self.ca,
        }  # fmt: skip
        lines = ["[global]", *(f"{name} = {value}" for name, value in settings.items())]
        lines += [f"[{share}]\npath = {domain}/state" for share in ["sysvol", "netlogon"]]
        (self.folder / "smb.conf").write_text("\n".join(lines) + "\n")
        self.launch("samba", "--interactive", "--model=single", "--configfile", self.folder / "smb.conf")

    def hire(self, name: str) -> str:
        dn = self.add(rf"CN=Kim\, {name} (2),CN=Users,{BASE}", objectClass="user", sAMAccountName=name, userPrincipalName=f"{name}@kiln.test")
        # A second colon marks base64.
        password = base64.b64encode(f'"{PASSWORD}"'.encode("utf-16-le")).decode()
        self.tool("ldapmodify", input=f"dn: {dn}\nchangetype: modify\nreplace: unicodePwd\nunicodePwd:: {password}\n")
        self.change(dn, "replace", "userAccountControl", 512)
        return dn

    def group(self, name: str, *members: str) -> str:
        return self.add(f"CN={name},CN=Users,{BASE}", objectClass="group", sAMAccountName=name, member=list(members))


def provisioned() -> Path:
    """Returns the files of a new domain, which are made once for each version of Samba."""
    cache = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / f"onggi-samba-{run('samba', '--version').split()[1]}"
    if not cache.exists():
        new = cache.with_name(f"{cache.name}.{os.getpid()}")
        new.mkdir(parents=True)
        try:
            (new / "smb.conf").touch()
            options = ["vfs objects = dfs_samba4 acl_xattr xattr_tdb", "interfaces = 127.0.0.1", f"log file = {new}/log"]
            names = ["--realm=KILN.TEST", "--domain=KILN", "--host-name=dc", "--host-ip=127.0.0.1", f"--adminpass={PASSWORD}"]
            files = [f"--targetdir={new}", f"--configfile={new}/smb.conf", *(f"--option={option}" for option in options)]
            run("samba-tool", "domain", "provision", "--dns-backend=NONE", *names, *files)
            # Otherwise the password expires in the cache.
            run("samba-tool", "user", "setexpiry", "Administrator", "--noexpiry", "-H", new / "private/sam.ldb", f"--configfile={new}/smb.conf")
            new.rename(cache)
        finally:
            shutil.rmtree(new, ignore_errors=True)
    return cache

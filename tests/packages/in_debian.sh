#!/bin/sh
# Installs, starts, upgrades, removes and purges the package, as root of a Debian folder (run.sh).
set -eu
export DEBIAN_FRONTEND=noninteractive

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

expect() { # WHAT IT IS EXPECTED
    [ "$2" = "$3" ] || fail "$1: expected '$3', got '$2'"
    echo "ok: $1"
}

install_package() {
    apt-get install -qq -y --no-install-recommends "$1" > /tmp/apt.log 2>&1 || { cat /tmp/apt.log; fail "installing $1"; }
}

# Runs S3 requests against a server, on a loopback of its own.
with_server() { # DATA_DIRECTORY REQUESTS COMMAND...
    unshare --net sh -euc '
        s3() { # PATH OPTIONS...
            path=$1; shift
            curl -fsS --aws-sigv4 aws:amz:us-east-1:s3 --user "$ONGGI_ROOT_ACCESS_KEY:$ONGGI_ROOT_SECRET_KEY" \
                -H "x-amz-content-sha256: UNSIGNED-PAYLOAD" "$@" "http://127.0.0.1:9000/$path"
        }
        data=$1 requests=$2; shift 2
        ip link set lo up
        "$@" > /tmp/onggi.log 2>&1 &
        for _ in $(seq 240); do
            curl -fsk https://127.0.0.1:9001/readyz > /dev/null && break
            kill -0 $!
            sleep 0.5
        done
        . "$data/root-credentials"
        eval "$requests"
        kill $!
        wait $!
    ' server "$@" || { cat /tmp/onggi.log; fail "$2"; }
}

# As systemd would, but for the limits in the unit.
with_service() { # REQUESTS
    unit=/lib/systemd/system/onggi.service
    user=$(sed -n 's/^User=//p' "$unit")
    # shellcheck disable=SC2046
    with_server /var/lib/onggi "$1" \
        setpriv --reuid "$user" --regid "$user" --clear-groups $(sed -n 's/^ExecStart=//p' "$unit")
}

# Of a crate, a C library, Rust's standard library and the web page.
has_notices() { # WHAT FILE
    for of in '^openraft 0' 'The LevelDB Authors' "in Rust's standard library" 'Svelte Contributors'; do
        grep -q "$of" "$2" || fail "$1 has no licence of: $of"
    done
    echo "ok: $1 has the licences of what is in it"
}

store='s3 first -X PUT; s3 first/object -T /etc/os-release'
compare='s3 first/object | cmp - /etc/os-release'

if [ -n "$(ls /test/libraries)" ]; then
    cp /test/libraries/* /usr/local/lib
    ldconfig
fi

install_package /test/1.deb
expect "the binary runs" "$(onggi --version | cut -d ' ' -f 1)" onggi
expect "the data directory is the user's alone" "$(stat -c '%U:%G %a' /var/lib/onggi)" "onggi:onggi 700"
expect "the service is not enabled" "$(find /etc/systemd -name onggi.service)" ""
bash -c '. /usr/share/bash-completion/completions/onggi && complete -p onggi' > /dev/null || fail "completion in bash"

has_notices "the .deb" /usr/share/doc/onggi/copyright
with_service "$store; $compare"
echo "ok: an object is stored and read"

echo '# changed' >> /etc/onggi/onggi.toml
install_package /test/2.deb
expect "the upgrade is installed" "$(dpkg-query -W -f '${Version}' onggi | sed 's/.*-//')" 2
expect "the changed configuration stays" "$(tail -n 1 /etc/onggi/onggi.toml)" "# changed"
with_service "$compare"
echo "ok: the object is there after the upgrade"

before=$(find /var/lib/onggi -type f -exec sha256sum {} + | sort)
apt-get remove -qq -y onggi > /dev/null 2>&1
expect "the binary is removed" "$(command -v onggi || true)" ""
expect "removal keeps the data" "$(find /var/lib/onggi -type f -exec sha256sum {} + | sort)" "$before"
said=$(apt-get purge -qq -y onggi 2>&1)
expect "purge keeps the data" "$(find /var/lib/onggi -type f -exec sha256sum {} + | sort)" "$before"
case "$said" in *"still in /var/lib/onggi"*) echo "ok: purge says where the data is" ;; *) fail "purge says: $said" ;; esac
expect "purge removes the configuration" "$(ls -d /etc/onggi 2> /dev/null || true)" ""

install_package /test/2.deb
rm -r /var/lib/onggi && mkdir /var/lib/onggi
apt-get purge -qq -y onggi > /dev/null 2>&1
expect "purge removes an empty data directory" "$(ls -d /var/lib/onggi 2> /dev/null || true)" ""

# Without its dependencies, which have the names of other distributions.
rpm --install --nodeps /test/onggi.rpm 2> /dev/null
expect "the .rpm makes the data directory" "$(stat -c '%U:%G %a' /var/lib/onggi)" "onggi:onggi 700"
with_service "$store; $compare"
has_notices "the .rpm" /usr/share/licenses/onggi/copyright
rpm --erase onggi 2> /dev/null
expect "removal of the .rpm keeps the data" "$(ls /var/lib/onggi/root-credentials)" /var/lib/onggi/root-credentials

rm -r /var/lib/onggi
tar -C / --strip-components 1 -xzf /test/onggi.tar.gz
systemd-sysusers && systemd-tmpfiles --create onggi.conf
has_notices "the tarball" /usr/share/doc/onggi/copyright
with_service "$store; $compare"
expect "the tarball works, and leaves links of the system alone" "$(readlink /lib)" usr/lib

mkdir /image
tar -C /image -xf /test/image.tar
tag=$(umoci ls --layout /image | grep -v -- -minio)
umoci unpack --image "/image:$tag" /container
umoci unpack --image "/image:$tag-minio" /as-minio
has_notices "the image" /container/rootfs/usr/share/doc/onggi/copyright
expect "the image has the licence of its shell" "$(ls /container/rootfs/usr/share/doc/busybox-static)" copyright
expect "the image has the licence of pdftotext" "$(ls /container/rootfs/usr/share/doc/poppler-utils)" copyright
unshare --net sh -euc 'ip link set lo up; python3 /test/containers.py; python3 /test/as_minio.py /as-minio'

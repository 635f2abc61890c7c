#!/bin/sh
# Makes two packages of a binary and uses them as an operator would, in a new Debian folder with namespaces of its own:
# tests/packages/run.sh BINARY. Downloads Debian's packages. systemd does not run there: in_debian.sh starts the service.
set -eu
binary=$(realpath "$1")
cd "$(dirname "$0")/../.."
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# A program that is linked against this machine's libraries must not pass for one that runs on old systems.
echo 'int main() { throw 1; }' | c++ -x c++ -Wl,-rpath,/elsewhere -o "$scratch/of-this-machine" -
.ci/packages/check "$scratch/of-this-machine" 2> "$scratch/log" && { echo "FAILED: check accepts anything"; exit 1; }
for reason in 'needs [libstdc++' 'needs symbols of GLIBC_2.34' 'looks for libraries in [/elsewhere]'; do
    grep -qF "$reason" "$scratch/log" || { echo "FAILED: check does not say: $reason"; exit 1; }
done

# Binaries of `.ci/cargo` use RocksDB's libraries in the cache, which no package of Debian has.
mkdir -p "$scratch/test/libraries"
ldd "$binary" | sed -n 's,.* => \(/.*\) (0x.*,\1,p' | grep -Ev '^/(usr/)?lib' | xargs -r cp -t "$scratch/test/libraries"

for revision in 1 2; do
    REVISION=$revision CARGO_TARGET_DIR=$scratch/$revision SHLIBDEPS_OPTIONS=--ignore-missing-info \
        DEB_BUILD_OPTIONS=noautodbgsym DPKG_DEB_COMPRESSOR_TYPE=gzip DPKG_DEB_COMPRESSOR_LEVEL=1 \
        .ci/packages/build "$binary" > "$scratch/log" 2>&1 || { cat "$scratch/log"; exit 1; }
    (cd "$scratch/$revision/packages" && sha256sum --quiet --check SHA256SUMS)
    mv "$scratch/$revision"/packages/onggi_*.deb "$scratch/test/$revision.deb"
done
mv "$scratch"/2/packages/onggi-*.oci.tar "$scratch/test/image.tar"
mv "$scratch"/2/packages/onggi-*.rpm "$scratch/test/onggi.rpm"
mv "$scratch"/2/packages/onggi-*.tar.gz "$scratch/test/onggi.tar.gz"
cp tests/packages/in_debian.sh tests/packages/containers.py tests/packages/as_minio.py "$scratch/test"

# Without micromamba, the chart and compose.yaml are left out.
tools="${XDG_CACHE_HOME:-$HOME/.cache}/onggi-kubernetes"
if [ ! -e "$tools/complete" ] && command -v micromamba > /dev/null; then
    micromamba create --yes --quiet --prefix "$tools" --override-channels --channel conda-forge \
        kubernetes-helm=4 kubernetes-server=1.34 kubernetes-client=1.34 etcd docker-compose=5
    touch "$tools/complete"
fi
if [ -e "$tools/complete" ]; then
    tests/packages/kubernetes.sh "$tools" > "$scratch/test/kubernetes.json"
    cp docs/operate/examples/compose.yaml "$scratch"
    printf 'ONGGI_ROOT_ACCESS_KEY=root\nONGGI_ROOT_SECRET_KEY=a-secret-of-the-tests\n' > "$scratch/onggi.env"
    "$tools/bin/docker-compose" --file "$scratch/compose.yaml" --profile "*" config --format json > "$scratch/test/compose.json"
else
    echo "NOT TESTED: the Helm chart and compose.yaml, whose programs micromamba would install"
fi

# The binary needs the C library of this machine's release, or a later one.
. /etc/os-release
mmdebstrap --quiet --mode=unshare --variant=apt --include=curl,iproute2,mount,python3,rpm,umoci \
    --customize-hook="copy-in '$scratch/test' /" --customize-hook='chroot "$1" sh /test/in_debian.sh' \
    "$VERSION_CODENAME" /dev/null

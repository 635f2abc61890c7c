#!/bin/sh
# The entry point of the image for MinIO's files, which also call it by this name. Takes MinIO's arguments, with or
# without the program. Owns: the variables that name the server's user.
set -eu
case ${1:-} in minio | */minio | silo) shift ;; esac
if [ -n "${MINIO_USERNAME:-}" ] && [ -n "${MINIO_GROUPNAME:-}" ]; then
    user=${MINIO_UID:-1000} group=${MINIO_GID:-1000}
    unset MINIO_USERNAME MINIO_GROUPNAME MINIO_UID MINIO_GID
    # The one program of busybox that changes to a user without a name. It enters no namespace here.
    exec nsenter -S "$user" -G "$group" -- /usr/bin/minio "$@"
fi
exec /usr/bin/minio "$@"

#!/bin/sh
# Runs a Postgres server until standard input closes, which it also does if nuncio is killed. Then removes its directory.
#
#   postgres.sh PROGRAMS DIRECTORY
export SOCKET_DIRECTORY="$2" PGDATA="$2/data"

# Fails if the directory exists, so nothing of anybody else's is used or removed.
mkdir -m 700 "$2" || exit
trap '"$1/pg_ctl" stop --mode=immediate >/dev/null 2>&1; rm -rf "$2" || exit 1' EXIT
trap 'exit 0' HUP INT PIPE TERM

"$1/initdb" --username=postgres --auth=trust --encoding=UTF8 --locale=C --no-sync >/dev/null || exit
# shellcheck disable=SC2016 # pg_ctl passes the options to a shell
if ! "$1/pg_ctl" start --wait --log="$2/log" -o '-F -h "" -p 5432 -k "$SOCKET_DIRECTORY"' >/dev/null 2>&1; then
    cat "$2/log" >&2
    exit 1
fi
echo ready
read -r _ || true

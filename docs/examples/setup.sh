# shellcheck shell=bash
# The set-up that the examples share. Each run script sources this file, and then works in a temporary directory.
# When the script exits, its processes are stopped and that directory is deleted.
set -euo pipefail

example=$(cd "$(dirname "$0")" && pwd)
checkout=$(cd "$example/../../.." && pwd)
binary=$(realpath --quiet "$(command -v pegasus)") || true
work=$(mktemp -d)
cd "$work"

clean_up() {
	local status=$? log
	exec 3>&2 2>/dev/null # bash would report each killed process
	if ((status != 0 && status < 128)); then
		for log in *.log; do
			[ ! -s "$log" ] || tail --verbose --lines 15 "$log" >&3
		done
	fi
	jobs -p | xargs --no-run-if-empty kill -KILL || true
	wait
	rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

step() { printf '\n== %s\n' "$*"; }

# need PROGRAM... ends the script unless all the programs are installed.
need() {
	local program
	for program; do
		command -v "$program" >/dev/null || {
			echo "this example needs $program on PATH" >&2
			exit 1
		}
	done
}

# free_port prints a port that no socket uses, and that it has not printed before. The port is below the range that
# Linux uses for outgoing connections.
free_port() {
	local port
	while port=$((10000 + RANDOM % 10000)); grep -qs "$(printf ':%04X ' "$port")" /proc/net/tcp{,6} ports; do :; done
	printf ':%04X \n' "$port" >>ports
	echo "$port"
}

free_address() { echo "127.0.0.1:$(free_port)"; }

# start NAME COMMAND... runs a server in the background, with its output in NAME.log. Its process id is then in $!.
start() { "${@:2}" >"$1.log" 2>&1 & }

# start_cluster NAME ADDRESS FLAG... starts a cluster of one node, and saves a context of the same name.
start_cluster() {
	start "$1" pegasus server --dev --cluster.name "$1" --node.data_dir "$1" \
		--listen.meta "$2" --listen.data "$(free_address)" --listen.peer "$(free_address)" "${@:3}"
	pegasus context set "$1" --meta "$2" >/dev/null
	await pegasus cluster health --wait 1m --context "$1"
}

# await COMMAND... repeats a command until it succeeds, for at most two minutes.
await() {
	local deadline=$((SECONDS + 120))
	until "$@" >await.log 2>&1; do
		((SECONDS < deadline)) || {
			echo "timed out waiting for: $*" >&2
			exit 1
		}
		sleep 0.5
	done
}

# listens ADDRESS succeeds once the server at that address accepts connections.
listens() { (: <"/dev/tcp/${1/://}"); }

if [ -z "$binary" ]; then
	need go
	step "Build pegasus, which takes a few minutes the first time"
	binary=$work/pegasus
	go build -C "$checkout" -ldflags -s -o "$binary" ./cmd/pegasus
fi

# The examples must not see or change your own clusters. So the command pegasus gets none of your variables for it, and
# keeps its contexts in the temporary directory.
unset "${!PEGASUS_@}"
mkdir bin
printf '#!/usr/bin/env bash\nXDG_CONFIG_HOME=%q exec %q "$@"\n' "$work/config" "$binary" >bin/pegasus
chmod +x bin/pegasus
PATH=$work/bin:$PATH

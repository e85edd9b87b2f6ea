# The shell that runs a page of the guide. A page can call these functions from a comment:
# <!-- The test runs: start_server -->

# Waits for the server whose root directory is $1, or .kcp.
wait_ready() {
  until kubectl --kubeconfig="${1:-.kcp}/admin.kubeconfig" --context=base get --raw /readyz; do
    sleep 0.2
  done
}

# Repeats a command until it succeeds.
eventually() {
  until "$@"; do sleep 0.2; done
}

# Starts a server with the given flags, and points kubectl at it.
start_server() {
  ferroplane start --bind-address=127.0.0.1 --secure-port="$SECURE_PORT" "$@" 2> server.log &
  export KUBECONFIG=$PWD/.kcp/admin.kubeconfig
  wait_ready
}

# Stops all background jobs.
stop_jobs() {
  kill $(jobs -p)
  wait
}

# Runs a server until it reports that it is ready. Prints its log if it exits before that.
until_ready() {
  local log pid
  log=$(mktemp "$HOME/ready.XXXXXX")
  "$@" > "$log" 2>&1 &
  pid=$!
  until grep -Eq '"ready"|Ready at|is serving' "$log"; do
    kill -0 $pid 2> /dev/null || { cat "$log"; return 1; }
    sleep 0.1
  done
  kill $pid
  wait $pid
}

trap 'wait; exit' TERM
while read -r line; do eval "$line"; done
# The input also ends if the test process dies.
kill -TERM 0

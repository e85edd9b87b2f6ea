#!/bin/sh
# Runs each test separately against one server, with a timeout, and prints one line per test. Set
# FERROPLANE (the binary), SUITE (a copy of the module with our fixtures) and OUT (a log
# directory). ONLY selects tests by regular expression. Set KUBECONFIG to use a running server.
set -u
limit_secs=${LIMIT_SECS:-180}
# These tests set feature gates in their own process, which has no effect on our server.
unsupported="TestCBORStorageEnablement TestCBORServingEnablement TestFieldSelectorDropFields
TestFieldSelectorDisablement TestRatchetingDropFields"
mkdir -p "$OUT"

free_port() { # Prints a currently unused port.
  python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])'
}

stop() { # Stops the servers that this script started.
  for id in ${server:-} ${store:-}; do kill "$id" 2>/dev/null; wait "$id" 2>/dev/null; done
  rm -rf "${root:-}"
}

if [ -z "${KUBECONFIG:-}" ]; then
  trap stop EXIT
  trap 'exit 1' INT TERM
  root=$(mktemp -d)
  # Some tests read etcd directly, so a second process serves the same database file to them.
  etcd=$(free_port)
  port=$(free_port)
  "$FERROPLANE" store --endpoint="sqlite://$root/state.db" --listen-address="127.0.0.1:$etcd" \
    --metrics-bind-address=0 >"$OUT/store.log" 2>&1 &
  store=$!
  "$FERROPLANE" start --root-directory="$root" --bind-address=127.0.0.1 --secure-port="$port" \
    --etcd-servers="sqlite://$root/state.db" >"$OUT/server.log" 2>&1 &
  server=$!
  export APIEXT_ETCD="http://127.0.0.1:$etcd" KUBECONFIG="$root/admin.kubeconfig"
  tries=0
  until curl -skf "https://127.0.0.1:$port/readyz" >/dev/null; do
    tries=$((tries + 1))
    [ $tries -lt 300 ] || { echo "the server did not start; see $OUT/server.log"; exit 1; }
    sleep 0.1
  done
fi

passed=0 failed=0 skipped=0
for package in integration conversion; do
  binary=$SUITE/$package.test
  case $package in
    integration) dir=$SUITE/test/integration ;;
    *) dir=$SUITE/test/integration/$package ;;
  esac
  for name in $("$binary" -test.list "${ONLY:-.}" | grep '^Test'); do
    case " $(echo $unsupported) " in
      *" $name "*)
        skipped=$((skipped + 1))
        echo "SKIP $name"
        continue
        ;;
    esac
    log=$OUT/$name.log
    if (cd "$dir" && timeout $((limit_secs + 10)) "$binary" -test.v -test.run "^$name\$" \
      -test.timeout "${limit_secs}s" >"$log" 2>&1); then
      passed=$((passed + 1))
      echo "PASS $name"
    else
      failed=$((failed + 1))
      echo "FAIL $name"
    fi
  done
done
echo "$passed passed, $failed failed, $skipped skipped: $OUT"
[ "$failed" -eq 0 ]

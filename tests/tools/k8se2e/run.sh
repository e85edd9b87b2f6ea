#!/bin/sh
# Runs the tests in TABLE in a new workspace, and prints the results that differ from its third
# column. Set FERROPLANE, KUBECTL and K8SE2E (binaries), TABLE and OUT (a log directory). Set
# KUBECONFIG to use its current workspace on a running server.
set -u
mkdir -p "$OUT"

stop() { # Stops the server that this script started.
  [ -z "${server:-}" ] || { kill "$server" 2>/dev/null; wait "$server" 2>/dev/null; }
  rm -rf "${root:-}"
}

if [ -z "${KUBECONFIG:-}" ]; then
  trap stop EXIT
  trap 'exit 1' INT TERM
  root=$(mktemp -d)
  port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
  "$FERROPLANE" start --root-directory="$root" --bind-address=127.0.0.1 --secure-port="$port" \
    >"$OUT/server.log" 2>&1 &
  server=$!
  tries=0
  until curl -skf "https://127.0.0.1:$port/readyz" >/dev/null; do
    tries=$((tries + 1))
    [ $tries -lt 300 ] || { echo "the server did not start; see $OUT/server.log"; exit 1; }
    sleep 0.1
  done
  export KUBECONFIG="$root/admin.kubeconfig"
  "$KUBECTL" create -f - >/dev/null <<'END' || exit 1
{"apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace", "metadata": {"name": "e2e"}}
END
  "$KUBECTL" wait --for=jsonpath='{.status.phase}'=Ready workspace/e2e --timeout=60s >/dev/null || exit 1
  sed 's|/clusters/root$|/clusters/root:e2e|' "$KUBECONFIG" >"$OUT/e2e.kubeconfig"
  export KUBECONFIG="$OUT/e2e.kubeconfig"
fi

"$K8SE2E" --kubeconfig="$KUBECONFIG" --kubectl-path="$KUBECTL" --tests="$TABLE" --ginkgo.seed=1 \
  --results="$OUT/results.tsv" >"$OUT/k8se2e.log" 2>&1
# Ginkgo appends a test's labels to its description.
awk -F'\t' '
  NR == FNR { if (FNR > 1) want[$1 "\t" $2] = $3; next }
  { sub(/( \[[^]]*\])+$/, "", $3); name = $2 "\t" $3; count[$1]++; ran[name] = 1
    if (want[name] != tolower($1)) { print $1 " " name " " $5; differs = 1 } }
  END {
    for (name in want) if (!(name in ran) && want[name] != "not run") { print "MISSING " name; differs = 1 }
    printf "%d passed, %d failed, %d skipped: ", count["PASS"], count["FAIL"], count["SKIP"]
    exit differs }' "$TABLE" "$OUT/results.tsv"
code=$?
echo "$OUT"
exit $code

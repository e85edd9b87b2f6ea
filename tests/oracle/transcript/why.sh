# Helpers for why.txt. Each one runs the remaining arguments as a command.
mode=$1
shift
out=$HOME/why.out
: >"$out"
case $mode in
fix) # Prints the explanation, and then runs the commands that it suggests.
	"$@" | tee "$out" && grep '^  [ek]' "$out" | grep -v 'kubectl get' | sh ;;
eventually) # Repeats the command until its output contains a text.
	text=$1
	shift
	for _ in $(seq 300); do "$@" >"$out" 2>&1; grep -q "$text" "$out" && break; sleep 0.1; done
	cat "$out" ;;
until) # Ends the command once its output contains a text, and prints that finding.
	text=$1
	shift
	"$@" >"$out" 2>&1 &
	while kill -0 $! && ! grep -q "$text" "$out"; do sleep 0.1; done
	kill $!
	grep -m1 "$text" "$out" | sed 's/^[^I]*//' ;;
esac

#!/bin/sh
# Verifies the release archive next to this script, and unpacks it into a prefix.
#
# Usage: sh install.sh [PREFIX]    (default: ~/.local, or /usr/local for root)
set -eu

fail() {
	echo "error: $*" >&2
	exit 1
}

if [ "$(id -u)" = 0 ]; then prefix=/usr/local; else prefix=$HOME/.local; fi
prefix=${1:-$prefix}
case $prefix in -*) fail "usage: sh install.sh [PREFIX]" ;; /*) ;; *) prefix=$PWD/$prefix ;; esac
case $(uname -sm) in
"Linux x86_64") platform=linux-amd64 ;;
"Linux aarch64") platform=linux-arm64 ;;
*) fail "there is no release for $(uname -sm)" ;;
esac

cd "$(dirname "$0")"
[ -f SHA256SUMS ] || fail "SHA256SUMS is missing from $PWD"
entry=$(grep -- "-$platform\.tar\.gz\$" SHA256SUMS) || fail "SHA256SUMS lists no archive for $platform"
archive=${entry##* }
[ -f "$archive" ] || fail "$archive is missing from $PWD"
echo "$entry" | sha256sum -c >/dev/null 2>&1 ||
	fail "$archive is truncated or damaged, so nothing was installed; download it again"

{ mkdir -p "$prefix" && [ -w "$prefix" ]; } 2>/dev/null ||
	fail "cannot write to $prefix; use sudo, or pass another prefix"
tar -xzf "$archive" -C "$prefix" --strip-components=1 --no-same-owner
version=$("$prefix/bin/ferroplane" version) || fail "the installed binary does not run on this system"
echo "Installed $(echo "$version" | head -n 1) in $prefix."
case :$PATH: in
*:"$prefix/bin":*) ;;
*) echo "Add it to your PATH: export PATH=$prefix/bin:\$PATH" ;;
esac
command -v kubectl >/dev/null || echo "You also need kubectl: https://kubernetes.io/docs/tasks/tools/"

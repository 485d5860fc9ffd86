#!/usr/bin/env bash
# Compiles `better-sqlite3`, whose install script is turned off in this project. The result is cached outside the
# checkout. Prints the variable that makes the tests use it:
#
#   eval "$(scripts/build-better-sqlite3.sh)"
#
# Needs Linux, g++, make, Python 3 and Node's headers. Exits with an error if the addon does not load.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

version=$(node -p 'require("./package.json").devDependencies["better-sqlite3"]')
cache="${XDG_CACHE_HOME:-$HOME/.cache}/pulsework/better-sqlite3-$version-abi-$(node -p process.versions.modules)"
package="$cache/node_modules/better-sqlite3"

build() {
  for tool in g++ make python3; do
    command -v "$tool" > /dev/null || { echo "Install $tool to build better-sqlite3."; exit 1; }
  done
  echo "Building better-sqlite3 $version in $cache"
  rm -rf "$cache"
  mkdir -p "$cache"
  cd "$cache"
  echo '{ "private": true }' > package.json
  npm install --ignore-scripts --no-audit --no-fund "better-sqlite3@$version"
  cd "$package"
  # Optimising SQLite takes minutes. This build is for tests, not for benchmarks.
  NODE_DIR=$(node -p 'path.resolve(process.execPath, "../..")') CFLAGS=-O0 CXXFLAGS=-O0 \
    npm exec -c 'node-gyp rebuild --release --silent --jobs=max --nodedir="$NODE_DIR"'
  touch "$cache/complete"
}

mkdir -p "$(dirname "$cache")"
exec 9> "$cache.lock"
flock 9
if [ ! -e "$cache/complete" ]; then build >&2; fi
node -e 'new (require(process.argv[1]))(":memory:").close()' "$package"

printf 'export PULSEWORK_BETTER_SQLITE3=%q\n' "$package"

#!/usr/bin/env bash
# Compiles the native addon of `pulsar-client` against conda-forge's libpulsar, for machines that cannot download the
# prebuilt binary. The result is cached outside the checkout. Prints the variables that make the tests use it:
#
#   eval "$(scripts/build-pulsar-addon.sh)"
#
# Needs Linux, micromamba, g++, make, Python 3 and Node's headers. Exits with an error if the addon does not load.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

client_version=$(node -p 'require("./package.json").devDependencies["pulsar-client"]')
# The client ships with libpulsar 4.2, but conda-forge has no build after this one.
libpulsar_version=4.1.0
cxx_standard=gnu++23
cache="${XDG_CACHE_HOME:-$HOME/.cache}/pulsework/pulsar-client-$client_version-libpulsar-$libpulsar_version-$cxx_standard"
prefix="$cache/libpulsar"
package="$cache/node_modules/pulsar-client"
# libpulsar needs a newer C++ library than some systems have, and Node loads the system's before any addon.
preload="$prefix/lib/libstdc++.so.6"

build() {
  for tool in micromamba g++ make python3; do
    command -v "$tool" > /dev/null || { echo "Install $tool to build the pulsar-client addon."; exit 1; }
  done
  echo "Building pulsar-client $client_version in $cache (about a minute)"
  rm -rf "$cache"
  mkdir -p "$cache"
  cd "$cache"
  micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "libpulsar=$libpulsar_version"
  echo '{ "private": true }' > package.json
  npm install --ignore-scripts --no-audit --no-fund "pulsar-client@$client_version"

  # The addon calls one function that is new in libpulsar 4.2. Pulsework does not use its result.
  echo '#define pulsar_message_get_replicated_from(message) nullptr' > "$prefix/include/before-4.2.h"
  cd "$package"
  NODE_DIR=$(node -p 'path.resolve(process.execPath, "../..")') \
    CXXFLAGS="-std=$cxx_standard -I$prefix/include -include before-4.2.h" LDFLAGS="-L$prefix/lib -Wl,-rpath,$prefix/lib" \
    npm exec -c 'node-gyp rebuild --silent --jobs=max --nodedir="$NODE_DIR" -- -Dmodule_name=pulsar -Dmodule_path=lib/binding'
  # Writes the client's default TLS trust file, as its install script would.
  LD_PRELOAD="$preload" node GenCertFile.js
  touch "$cache/complete"
}

mkdir -p "$(dirname "$cache")"
exec 9> "$cache.lock"
flock 9
if [ ! -e "$cache/complete" ]; then build >&2; fi
LD_PRELOAD="$preload" node -e 'require(process.argv[1])' "$package"

printf 'export PULSEWORK_PULSAR_CLIENT=%q LD_PRELOAD=%q\n' "$package" "$preload"

#!/bin/sh
# Checks the console's scripts against the API's description, and lints them and the examples.
# Run it from the root of the repository. It needs Node.js 26 or later, and installs its tools into .cache.
# With --write, it formats the files instead of checking their format.
set -eu
here=internal/server/console/lint
tools=.cache/console-lint
bin=$tools/node_modules/.bin
others='test/redis/testdata/node/libraries.js docs/examples/node-client/*.mjs' # the scripts outside the console

if ! printf 'v26\n%s\n' "$(node --version)" | sort --check=quiet --version-sort; then
	echo "the console's linters need Node.js 26 or later, and node is $(node --version): upgrade it, or put a newer one first in PATH" >&2
	exit 1
fi
if ! cmp -s $here/package-lock.json $tools/installed.json; then
	mkdir -p $tools
	cp $here/package.json $here/package-lock.json $tools
	(cd $tools && npm ci --ignore-scripts --no-audit --no-fund --loglevel error) # --prefix fails on a symbolic link
	cp $here/package-lock.json $tools/installed.json
fi
cp $here/eslint.config.js $tools # it imports packages from its own directory
$bin/openapi-typescript docs/reference/openapi.yaml --output $tools/api.d.ts >/dev/null
# shellcheck disable=SC2086 # others is a list
$bin/prettier --config $here/prettier.json --log-level warn "${1:---check}" 'internal/server/console/assets/*.{js,css}' $others
$bin/tsc --project $here
$bin/tsc --project $here/tsconfig.examples.json
# shellcheck disable=SC2086
$bin/eslint --config $tools/eslint.config.js --max-warnings 0 internal/server/console/assets $others

//go:build linux

package e2e_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// dependencyTools are the shell functions of the scripts below. refused runs a deploy that must fail with a text.
const dependencyTools = `
refused() { if paceline deploy >../log 2>&1; then echo "deployed without: $1"; exit 1; fi; grep -F -- "$1" ../log || { cat ../log; exit 1; }; }
warns() { paceline deploy --dry-run >../log 2>&1; grep -F -- "$1" ../log || { cat ../log; exit 1; }; }
`

// firstDependencies has a script for each starter, which runs in its folder. It writes the package "shout" to ../lib, installs it
// without a registry, and lets the handler pass each new item through it. On the way, it makes the usual mistake.
var firstDependencies = map[string]struct{ installer, script string }{
	"python": {"/usr/bin/python3", `
mkdir shout-1.dist-info
echo 'def shout(text): return text.upper()' > shout.py
printf 'Metadata-Version: 2.1\nName: shout\nVersion: 1\n' > shout-1.dist-info/METADATA
printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n' > shout-1.dist-info/WHEEL
touch shout-1.dist-info/RECORD
python3 -m zipfile -c ../lib/shout-1-py3-none-any.whl shout.py shout-1.dist-info
rm -r shout.py shout-1.dist-info

# The virtualenv links to an interpreter that the nodes lack, as with pyenv.
/usr/bin/python3 -m venv .venv
.venv/bin/pip install -q --no-index ../lib/shout-1-py3-none-any.whl
ln -sf "$(cd ../lib; pwd)/python3" .venv/bin/python3
sed -i 's/^from typing.*/&\nfrom shout import shout/; s/\[\*items, name\]/[*items, shout(name)]/' handler.py

mv .venv/lib ../lib/packages; mkdir -p .venv/lib/python2.7
./main.py 2>&1 | grep -F '.venv is for python2.7, but this machine runs python3'
rm -r .venv/lib; mv ../lib/packages .venv/lib
python3 -m unittest 2>&1 | grep -F TEA # the starter's test finds the package, and so notices the edit`},

	"node": {"npm", `
export npm_config_offline=true npm_config_audit=false npm_config_update_notifier=false npm_config_cache=$PWD/../lib/cache
mkdir ../lib/shout
echo '{"name": "shout", "version": "1.0.0"}' > ../lib/shout/package.json
echo 'exports.shout = (text) => text.toUpperCase()' > ../lib/shout/index.js
sed -i 's/^const DAY/import { shout } from "shout"\n&/; s/items.push(name)/items.push(shout(name))/' handler.mjs

npm install ../lib/shout
refused 'add install-links=true to .npmrc, delete node_modules and package-lock.json, and run npm install'
echo install-links=true > .npmrc
rm -r node_modules package-lock.json
npm install

printf '\317\372\355\376\014 a library for macOS' > node_modules/shout/fast.node
warns 'node_modules/shout/fast.node is for darwin/arm64'`},

	"php": {"composer", `
export COMPOSER_HOME=$PWD/../lib/home COMPOSER_DISABLE_NETWORK=1 COMPOSER_ALLOW_SUPERUSER=1 COMPOSER_NO_INTERACTION=1 COMPOSER_NO_AUDIT=1
mkdir ../lib/shout
echo '{"name": "local/shout", "version": "1.0.0", "autoload": {"files": ["shout.php"]}}' > ../lib/shout/composer.json
echo '<?php function shout($text) { return strtoupper($text); }' > ../lib/shout/shout.php
sed -i 's/\$items\[\] = \$name/$items[] = shout($name)/' handler.php

echo '{"repositories": [{"packagist.org": false}, {"type": "path", "url": "../lib/shout"}]}' > composer.json
composer require local/shout
refused 'add "options": {"symlink": false} to the path repository, delete vendor, and run composer update'
sed -i 's/"type": "path"/&, "options": {"symlink": false}/' composer.json
rm -r vendor
composer update
php handler_test.php 2>&1 | grep -F TEA`},

	"go": {"go", `
printf 'module example.com/shout\ngo 1.19\n' > ../lib/go.mod
printf 'package shout\nimport "strings"\nfunc Shout(text string) string { return strings.ToUpper(text) }\n' > ../lib/shout.go
sed -i 's|^\t"net/http"|&\n\t"example.com/shout"|; s/cart.Items, \*item.Name/cart.Items, shout.Shout(*item.Name)/' handler.go

refused 'nothing was changed: the build of cart has ended'
go mod edit -require example.com/shout@v0.0.0 -replace example.com/shout=../lib`},
}

// TestStartersDeployWithADependency deploys each starter to three agents, edits its handler to use a new package, and deploys it
// again with one command. The package's source and the folder are gone when the new version gets its requests.
func TestStartersDeployWithADependency(t *testing.T) {
	t.Parallel()
	full(t)
	f := backupFleet(t)
	f.reachesNewestLevel()

	var items []string
	addThroughEachNode := func(t *testing.T, name, stored string) {
		for _, n := range f.nodes {
			items = append(items, `"`+stored+`"`)
			wantCart(t, n, `{"name": "`+name+`"}`, http.StatusOK, `{"items":[`+strings.Join(items, ",")+`]}`)
		}
	}

	for _, lang := range []string{"node", "php", "go", "python"} { // a deploy after Python's would ask about its variable
		t.Run(lang, func(t *testing.T) {
			tier.RequireProgram(t, starterTools[lang])
			tier.RequireProgram(t, firstDependencies[lang].installer)
			dir := t.TempDir()
			cart, lib := filepath.Join(dir, "cart"), filepath.Join(dir, "lib")
			env := append(outside.Environment(), "PATH="+pathWithBinary(t), "PACELINE_ENDPOINTS="+f.nodes[0].api(), "GOPROXY=off")
			shell := func(dir, script string) { t.Log(runIn(t, dir, env, "sh", "-ec", script)) }

			shell(dir, "mkdir lib; paceline new cart --lang "+lang+" >/dev/null; cd cart; paceline deploy")
			addThroughEachNode(t, lang, lang)

			shell(cart, dependencyTools+firstDependencies[lang].script)
			if lang != "go" { // which compiles the package in
				must(t, os.RemoveAll(lib))
			}
			shell(cart, "paceline deploy")

			must(t, os.RemoveAll(lib))
			must(t, os.RemoveAll(cart))
			addThroughEachNode(t, lang, strings.ToUpper(lang))
		})
	}
}

// TestDevSharesItsFolderWithADeploy builds a folder for another platform while dev runs it. Neither disturbs the other.
func TestDevSharesItsFolderWithADeploy(t *testing.T) {
	t.Parallel()
	tier.RequireProgram(t, "python3")
	alone(t, devTools+writeEchoServer+`
cat > web/paceline.yaml <<'END'
kind: template
name: web
artifact: .
command: out/server
build:
  command: |
    mkdir -p out
    sed "s|v0|$GOOS|" server.py > out/next
    while [ $GOOS = plan9 -a -e ../hold ]; do touch ../holding; sleep 0.05; done
    grep -q Echo server.py
    chmod +x out/next
    mv out/next out/server
  output: [out]
  platform: plan9/arm
---
{kind: group, name: web, template: web, minSize: 1, maxSize: 1, service: {}}
END
dev ./web
has "$(get /)" 'linux None * 200'
has "$(paceline deploy ./web 2>&1)" '*this cluster is that of paceline dev*'

build() { paceline plan -f web/paceline.yaml --build >/dev/null 2>&1 || [ $? = 10 ]; }
build
grep -q plan9 web/out/server
has "$(get /)" 'linux None * 200'
has "$(grep -c changed log)" 0

touch hold
build & other=$!
until_ok test -e holding
sed -i 's/COLOR/HOME/' web/server.py
shows 'waiting for another build'
rm hold
wait $other
has "$(get /)" "linux $HOME * 200"

echo broken > web/server.py
has "$(get /)" '*the build has ended with exit status 1* 503'
end`)
}

//go:build linux

package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// flowScripts are the bodies of two requests to the shop. Its handler gives the replies in a body one after the other, and
// then responds with its reads. The accounts store the sender of a message, and answer with their values.
const flowScripts = `[
[{"values": {"n": 1}, "index": {"all": {"at": [7]}}, "send": [{"group": "accounts", "to": "anna"}]}],
[{"read": {"group": "accounts", "key": "anna"}}, {"read": {"index": "all"}}]
]`

// flowPrograms have, for each language, a file that posts the scripts to the keys "first" and "second", and prints the
// responses. command also runs the starter's own tests.
var flowPrograms = map[string]struct{ file, command, code string }{
	"python": {"test_across.py", "python3 -m unittest -v", `import json, unittest
from flow import Flow

class Across(unittest.TestCase):
    def test_groups(self):
        flow = Flow(self, lambda t: (t["body"] + [{"body": t["reads"]}])[len(t["reads"])], "../accounts")
        flow.handlers["accounts"] = lambda t: {"values": {"from": t["from"]}} if t["kind"] == "message" else {"body": t["values"]}
        for key, script in zip(["first", "second"], json.load(open("scripts.json"))):
            print(flow.request(key, "POST", "/", body=script)["text"])
        self.assertRaisesRegex(AssertionError, "typo", flow.request, "a", "POST", "/", body=[{"typo": 1}])
`},
	"node": {"across.test.mjs", "node --test --test-reporter spec", `import assert from 'node:assert'
import { readFileSync } from 'node:fs'
import test from 'node:test'
import { startFlow } from './flow.mjs'

test('groups', async (t) => {
  const flow = startFlow(t, async (turn) => turn.body[turn.reads.length] ?? { body: turn.reads }, '../accounts')
  flow.handlers.accounts = (turn) => turn.kind === 'message' ? { values: { from: turn.from } } : { body: turn.values }
  for (const [n, body] of JSON.parse(readFileSync('scripts.json')).entries()) {
    console.log((await flow.request(['first', 'second'][n], 'POST', '/', { body })).text)
  }
  await assert.rejects(flow.request('a', 'POST', '/', { body: [{ typo: 1 }] }), /typo/)

  flow.handlers.accounts = () => ({ body: NaN })
  await assert.rejects(flow.request('a', 'GET', '/', { group: 'accounts' }), /NaN/)
})
`},
	"php": {"across.php", "php handler_test.php && php across.php", `<?php
require 'flow.php';

$flow = new Flow(fn ($t) => $t['body'][count($t['reads'])] ?? ['body' => $t['reads']], '../accounts');
$flow->handlers['accounts'] = fn ($t) => $t['kind'] === 'message' ? ['values' => ['from' => $t['from']]] : ['body' => $t['values']];
foreach (json_decode(file_get_contents('scripts.json')) as $n => $script) {
    echo $flow->request(['first', 'second'][$n], 'POST', '/', body: $script)['text'], "\n";
}
try {
    $flow->request('a', 'POST', '/', body: [['typo' => 1]]);
    exit(1);
} catch (RuntimeException) {
}

$flow->handlers['accounts'] = fn ($t) => ['body' => [$t['missing']]];
try {
    $flow->request('a', 'GET', '/', group: 'accounts');
    exit(1);
} catch (ErrorException) {
}
`},
	"go": {"across_test.go", "go test -v", `package main

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"
)

type object = map[string]any

func TestGroups(t *testing.T) {
	shop := func(turn struct{ Body, Reads []json.RawMessage }) any {
		if len(turn.Reads) < len(turn.Body) {
			return turn.Body[len(turn.Reads)]
		}
		return object{"body": turn.Reads}
	}
	flow := startFlow(t, handlerOf(shop), "../accounts")
	flow.handlers["accounts"] = handlerOf(func(turn object) object {
		if turn["kind"] == "message" {
			return object{"values": object{"from": turn["from"]}}
		}
		return object{"body": turn["values"]}
	})

	var scripts []any
	text, _ := os.ReadFile("scripts.json")
	flow.must(json.Unmarshal(text, &scripts))
	for n, key := range []string{"first", "second"} {
		fmt.Println(flow.request(flowRequest{Key: key, Method: "POST", Body: scripts[n]}).Text)
	}
}
`},
}

// TestStartersRunAFlow has each language's test pass a message, a question and an index through two groups.
func TestStartersRunAFlow(t *testing.T) {
	t.Parallel()
	inCI(t)
	const create = `paceline new shop --lang "$0"; paceline new accounts --lang "$0"
sed -i '/^handles:/d; s/^turns: true/&\nhandles: [groups, questions]/; s/^    durable: true/&\n    senders: [shop]/' accounts/paceline.yaml`
	const want = `[{"status":200,"body":{"from":"first"}},{"entries":[{"key":"first","at":[7],"body":null}],"more":false,"cursor":null}]`

	for lang, program := range flowPrograms {
		t.Run(lang, func(t *testing.T) {
			if lang == "go" {
				full(t) // it compiles the standard library
			}
			tier.RequireProgram(t, starterTools[lang])
			dir, env := t.TempDir(), append(outside.Environment(), "PATH="+pathWithBinary(t))
			runIn(t, dir, env, "sh", "-ec", create, lang)

			shop := filepath.Join(dir, "shop")
			must(t, os.WriteFile(filepath.Join(shop, "scripts.json"), []byte(flowScripts), 0o600))
			must(t, os.WriteFile(filepath.Join(shop, program.file), []byte(program.code), 0o600))

			out := runIn(t, shop, env, "sh", "-c", "exec 2>&1; "+program.command)
			if !strings.Contains(strings.ReplaceAll(out, " ", ""), want) || strings.Contains(out, "needs paceline") {
				t.Errorf("the flow has not run, or has not ended with %s:\n%s", want, out)
			}
		})
	}
}

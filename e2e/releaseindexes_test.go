//go:build linux

package e2e_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// listFiles describe the group "lists", which runs listProgram.
const listFiles = `
{kind: template, name: lists, artifact: ./lists, command: recorder, turns: true, handles: [questions, batches, tasks], ` + patientCheck + `}
---
{kind: group, name: lists, template: lists, minSize: 1, maxSize: 1, update: {bake: 1ms}, service: {hosts: [lists],
 routeByShard: {key: 'path:2', durable: true, identityCookies: [user]}}}
`

const (
	listProgram = "testdata/listrecorder.py"
	// fleetName is the name that the release gives its cluster.
	fleetName = "recorded"
	// erasedKey had a value and an index entry.
	erasedKey = "erased"
)

// listWrites are the replies that fill the indexes. They leave entries of every type, and also a replaced and a removed one.
var listWrites = []struct{ key, reply string }{
	{"anna", `{"values": {"seat": 1}, "index": {"by-user": {"at": ["earlier"]}, "unpaid": {"at": [1]}}}`},
	{"anna", `{"index": {"by-user": {"at": ["ann", 2], "body": {"price": 19.99}}, "unpaid": null,
		"by-tag": [{"at": [true]}, {"at": [-1.5]}, {"at": [18446744073709551615]}, {"at": ["grüezi", false]}]}}`},
	{"ben", `{"values": {"seat": 2}, "index": {"by-user": {"at": ["ann", 10], "body": {"price": 0.02}}}}`},
	{"\xff", `{"values": {"seat": 3}, "index": {"by-user": {"at": ["bob", 1]}}}`},
	{erasedKey, `{"values": {"seat": 4}, "index": {"by-user": {"at": ["ann", 3], "body": {"price": 100}}}}`},
	{"later", `{"tasks": [{"name": "remind", "body": 1, "delay": 315000000, "maxPause": 3600}]}`},
}

// listReads has reads of a turn, each with what its result must contain after listWrites and the erasure.
var listReads = map[string]string{
	`{"index": "by-user", "prefix": ["ann"], "reverse": true}`: `{"entries": [
		{"key": "ben", "at": ["ann", 10], "body": {"price": 0.02}}, {"key": "anna", "at": ["ann", 2], "body": {"price": 19.99}}]}`,
	`{"index": "by-user", "prefix": ["bob"]}`:                 `{"entries": [{"keyBase64": "/w==", "at": ["bob", 1]}]}`,
	`{"index": "by-user", "prefix": ["ann"], "sum": "price"}`: `{"count": 2, "sum": 20.01}`,
	`{"index": "by-tag"}`:                                     `{"entries": [{"at": [true]}, {"at": [-1.5]}, {"at": [18446744073709551615]}, {"at": ["grüezi", false]}]}`,
	`{"index": "unpaid", "count": true}`:                      `{"count": 0}`,
	`{"key": "anna"}`:                                         `{"status": 200, "body": {"from": "reader", "values": {"seat": 1}}}`,
}

// indexInventory is what a release has handed to a program with indexes.
type indexInventory struct {
	// Cursor leads to the second entry of the index by-user.
	Cursor string
}

// hasIndexes reports whether the release has all that came with the ninth one, and this machine can run its program:
// indexes, questions, delayed tasks, the record of erasures, and the names of clusters and logins.
func (f *releaseFleet) hasIndexes() bool { return f.hasTasks() && f.from.Level >= fsm.LevelDefaults }

// fillIndexes leaves index entries, a delayed task, an erased key, and the export lists.jsonl.
// The erasure rewrites the store's log, so it must precede the writes whose earlier versions are to stay there.
func (f *releaseFleet) fillIndexes() *indexInventory {
	f.t.Helper()
	program, err := os.ReadFile(listProgram)
	must(f.t, err)
	f.writeFile("lists/recorder", "#!"+python+"\n"+string(program))
	f.writeFile("lists.yaml", listFiles)
	f.mustRun(f.old, "apply -f lists.yaml --wait")
	f.listsSettled()

	for _, w := range listWrites {
		_, err := f.nodes[0].listTurn(w.key, w.reply)
		must(f.t, err)
	}
	f.mustRun(f.old, "durable erase lists "+erasedKey)
	f.mustRun(f.old, "keyspace update lists-data --alarms-paused") // or the task would run when the data is opened years later
	f.writeFile("lists.jsonl", f.mustRun(f.old, "durable export lists"))

	var inv indexInventory
	page, err := f.nodes[0].listTurn("reader", `{"read": {"index": "by-user", "limit": 1}}`)
	must(f.t, err)
	must(f.t, json.Unmarshal(page, &inv))
	f.stillReadsIndexes(&inv)
	return &inv
}

// fillNames names the cluster, and saves a login under that name.
func (f *releaseFleet) fillNames(inv *inventory) {
	f.t.Helper()
	f.mustRun(f.old, "cluster rename "+fleetName)
	f.mustInvoke(invocation{
		bin: f.old, line: "login --cluster " + fleetName + " http://" + f.nodes[0].api(), input: inv.Tokens["anna"], env: f.namedLoginEnv(),
	})
}

func (f *releaseFleet) namedLoginEnv() []string {
	return []string{"XDG_CONFIG_HOME=" + f.path("named-config"), "PACELINE_ENDPOINTS="}
}

func (f *releaseFleet) listsSettled() {
	f.t.Helper()
	f.settled("lists-data", len(f.nodes))
	f.converged("lists")
	f.placed("lists")
}

func (f *releaseFleet) indexPaths() []response {
	return []response{
		{Path: "/v1/templates/lists", Survives: inBackup},
		{Path: "/v1/groups/lists", Survives: inBackup},
		{Path: "/v1/keyspaces/lists-data/durable-state?key=anna", Survives: onDisk, Volatile: []string{"receipts", "receiptBytes"}},
		{Path: "/v1/keyspaces/lists-data/durable-tasks?key=later", Survives: onDisk},
		{Path: "/v1/keyspaces/lists-data/index-entries?index=by-user", Survives: onDisk},
	}
}

// stillReadsIndexes expects the results of listReads through each node, the page of the release's cursor, and the delayed task.
func (f *releaseFleet) stillReadsIndexes(inv *indexInventory) {
	f.t.Helper()
	f.listsSettled()
	expect := func(n *node, read, want string) {
		var got json.RawMessage
		eventually(f.t, settleDeadline, "the read "+read+" at "+n.name, func() (err error) {
			got, err = n.listTurn("reader", `{"read": `+read+`}`)
			return err
		})
		for _, diff := range (comparison{}).differences("", decodeAny(f.t, []byte(want)), decodeAny(f.t, got)) {
			f.t.Errorf("the read %s at %s: %s", read, n.name, diff)
		}
	}

	for _, n := range f.nodes {
		for read, want := range listReads {
			expect(n, read, want)
		}
		expect(n, fmt.Sprintf(`{"index": "by-user", "limit": 1, "after": %q}`, inv.Cursor), `{"entries": [{"key": "ben"}]}`)
	}

	tasks, err := f.any().ListDurableTasks(f.t.Context(), "lists", "later")
	if err != nil || len(tasks.Items) != 1 {
		f.t.Errorf("the delayed tasks are %+v: %v", tasks, err)
	}
}

// keepsNameAndErasures expects what belongs to the cluster itself, and so is not restored into another one.
func (f *releaseFleet) keepsNameAndErasures() {
	f.t.Helper()
	status, err := f.any().Cluster(f.t.Context())
	if err != nil || status.Name != fleetName {
		f.t.Errorf("the cluster is %+v, want the name %s: %v", status, fleetName, err)
	}

	keys := []string{base64.StdEncoding.EncodeToString([]byte(erasedKey)), base64.StdEncoding.EncodeToString([]byte("anna"))}
	erased, err := f.any().FindErasedKeys(f.t.Context(), "lists", client.ErasedKeysQuery{KeysBase64: keys})
	if err != nil || !erased.Complete || !slices.Equal(erased.KeysBase64, keys[:1]) {
		f.t.Errorf("the erased keys are %+v, want only %s: %v", erased, keys[0], err)
	}
}

// importsIndexes deletes two keys, and expects the release's export to bring back their values and entries.
func (f *releaseFleet) importsIndexes(inv *indexInventory) {
	f.t.Helper()
	for _, key := range []string{"anna", "ben"} {
		f.mustRun(present(), "durable delete lists "+key)
	}
	f.mustRun(present(), "durable import lists -f lists.jsonl")
	f.stillReadsIndexes(inv)
}

// readsNamedLogin uses the release's named login, after it has replaced the recorded endpoint with the node's present one.
func (f *releaseFleet) readsNamedLogin(recorded string) {
	f.t.Helper()
	login := filepath.Join("named-config", "paceline", "logins", fleetName+".json")
	f.writeFile(login, strings.ReplaceAll(f.readFile(login), recorded, "http://"+f.nodes[0].api()))

	out := f.mustInvoke(invocation{bin: present(), line: "api GET /v1/whoami --cluster " + fleetName, env: f.namedLoginEnv()})
	if !strings.Contains(out, `"anna"`) {
		f.t.Errorf("logged in as %s, want anna", out)
	}
}

// listTurn sends a request to a key of the group "lists", whose body is the program's reply. It returns the response's body.
func (n *node) listTurn(key, reply string) (json.RawMessage, error) {
	got, err := n.takeTurn(turnRequest{group: "lists", key: key, body: reply})
	if err == nil && got.Status != http.StatusOK {
		err = fmt.Errorf("the key %q has returned %d %s", key, got.Status, got.Body)
	}
	return got.Body, err
}

// writeAndRead is a client of [upgradeTraffic] that writes a number to a value and an index entry.
// Through the next nodes, it expects that number from the index, and then from a question.
func writeAndRead(n *node, k int) error {
	number := k / 3
	steps := [3]struct{ key, reply, want string }{
		{"writer", fmt.Sprintf(`{"values": {"number": %d}, "index": {"latest": {"at": [%[1]d]}}, "body": "written"}`, number), `"written"`},
		{"reader", `{"read": {"index": "latest"}}`, fmt.Sprintf(`"at":[%d]`, number)},
		{"reader", `{"read": {"key": "writer"}}`, fmt.Sprintf(`{"number":%d}`, number)},
	}

	step := steps[k%3]
	got, err := n.listTurn(step.key, step.reply)
	if err == nil && !strings.Contains(strings.ReplaceAll(string(got), " ", ""), step.want) {
		err = fmt.Errorf("%s has got %s, want %s", step.reply, got, step.want)
	}
	return err
}

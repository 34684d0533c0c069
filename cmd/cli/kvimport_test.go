package cli_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/input/textfile/textfiletest"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// mapKeys keeps what is imported. In a batch, it fails the key "flaky", and writes "unconfirmed" without saying so.
// It always refuses the key "refused".
type mapKeys struct {
	httpapitest.Keys
	mu               sync.Mutex
	values           map[string]string
	batches, singles int
}

func (m *mapKeys) put(key, value string, condition *uint64) error {
	if key == "refused" {
		return fsm.Errorf(fsm.Conflict, "keyspace", "orders", "is full")
	}
	if _, exists := m.values[key]; exists && condition != nil {
		return fsm.CheckRevision("key", key, condition, 1)
	}
	m.values[key] = value
	return nil
}

func (m *mapKeys) Put(_ context.Context, _, key string, value []byte, _ time.Duration, condition *uint64) (store.Value, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.singles++
	return store.Value{Key: key, Revision: 1}, m.put(key, string(value), condition)
}

func (m *mapKeys) PutMany(_ context.Context, _ string, puts []store.Put, condition *uint64) []error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.batches++

	errs := make([]error, len(puts))
	for k, p := range puts {
		if p.Key != "flaky" {
			errs[k] = m.put(p.Key, p.Value, condition)
		}
		if p.Key == "flaky" || p.Key == "unconfirmed" {
			errs[k] = fsm.Errorf(fsm.UnknownOutcome, "", "", "the leader changed")
		}
	}
	return errs
}

// importServer returns a node's keys, and a function that runs a command with a file against that node.
func importServer(t *testing.T) (*mapKeys, func(command string, file []byte) (int, string)) {
	cluster := httpapitest.New("n1")
	keys := &mapKeys{values: map[string]string{}}

	run := commandsAgainst(t, httpapi.Config{Keys: keys, Cluster: cluster, Status: cluster.Status})
	if status, out := run("keyspace create orders", nil); status != 0 {
		t.Fatal(out)
	}
	return keys, run
}

// commandsAgainst starts the API of a node, and returns a function that runs a command with a file against it.
func commandsAgainst(t *testing.T, config httpapi.Config) func(command string, file []byte) (int, string) {
	config.Open, config.Node = httpapitest.Open, "n1"
	api, err := httpapi.New(config)
	if err != nil {
		t.Fatal(err)
	}
	api.Start()
	server := httptest.NewServer(api)
	t.Cleanup(func() {
		_ = api.Shutdown(context.Background())
		server.Close()
	})

	dir := t.TempDir()
	path := filepath.Join(dir, "input")
	env := map[string]string{"PACELINE_ENDPOINTS": server.URL, "PACELINE_LOGIN_FILE": filepath.Join(dir, "login.json")}
	return func(command string, file []byte) (int, string) {
		if err := os.WriteFile(path, file, 0o600); err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		root := cli.New(cli.Options{In: bytes.NewReader(file), Out: &out, Err: &out, Env: func(name string) string { return env[name] }})
		args := strings.Fields(command)
		if file != nil && !strings.HasSuffix(command, " -") {
			args = append(args, "--file", path)
		}
		status := cli.Run(t.Context(), root, args)
		return status, out.String()
	}
}

func TestImportWritesInBatchesAndRepeatsFailedKeys(t *testing.T) {
	var file bytes.Buffer
	want := map[string]string{}
	add := func(key, value string) {
		fmt.Fprintf(&file, "{\"key\":%q,\"value\":%q}\n", key, value)
		want[key] = value
	}
	add("flaky", "kept")
	add("large", strings.Repeat("x", 1<<20))
	for k := range 1100 {
		add(fmt.Sprint("key-", k), strings.Repeat("v", 900))
	}

	keys, run := importServer(t)
	status, out := run("kv import orders", file.Bytes())
	if status != 0 || !maps.Equal(keys.values, want) || !strings.Contains(out, "wrote 1102 keys to orders (0 already existed") {
		t.Fatalf("%d keys: %s", len(keys.values), out)
	}
	if keys.batches != 3 || keys.singles != 2 {
		t.Errorf("%d batches and %d single writes", keys.batches, keys.singles)
	}
}

func TestImportRefusesARepeatedKey(t *testing.T) {
	var file bytes.Buffer
	for k := range 1500 { // more than one round
		fmt.Fprintf(&file, "{\"key\":\"key-%d\",\"value\":\"v\"}\n", k)
	}
	file.WriteString(`{"key":"key-0","value":"later"}`)

	keys, run := importServer(t)
	for _, c := range []struct {
		args, says string
		written    int
	}{
		{"orders", "nothing was imported", 0},
		{"orders --overwrite", "nothing was imported", 0},
		{"orders -f -", "may have the value of its first line", 1500},
		{"orders --overwrite -f -", "first line; fix the input, and import it again with --overwrite", 1500},
	} {
		clear(keys.values)
		status, out := run("kv import "+c.args, file.Bytes())
		namesBothLines := strings.Contains(out, `:1501: the key "key-0" is also in line 1;`)
		if status != exit.Usage || !namesBothLines || !strings.Contains(out, c.says) || len(keys.values) != c.written {
			t.Errorf("%s: exit code %d, %d keys: %s", c.args, status, len(keys.values), out)
		}
	}
}

func TestImportOfAFileWithALateMistakeChangesNothing(t *testing.T) {
	var file bytes.Buffer
	for k := range 1500 {
		fmt.Fprintf(&file, "{\"key\":\"key-%d\",\"value\":\"v\"}\n", k)
	}
	file.WriteString("{\"key\":\"k\xf6ln\",\"value\":\"v\"}\n")

	keys, run := importServer(t)
	status, out := run("kv import orders", file.Bytes())
	if status != exit.Usage || len(keys.values) > 0 || !strings.Contains(out, "input:1501: the text is not UTF-8") {
		t.Errorf("exit code %d, %d keys: %s", status, len(keys.values), out)
	}
}

func TestImportsAreDecodedButValuesAreNot(t *testing.T) {
	keys, run := importServer(t)
	for _, form := range textfiletest.Forms(`{"key":"city","value":"Köln"}` + "\n") {
		clear(keys.values)
		_, out := run("kv import orders", form.Data)
		if keys.values["city"] != "Köln" {
			t.Errorf("import of %s: %s", form.Name, out)
		}

		_, out = run("kv put orders/file", form.Data)
		if keys.values["file"] != string(form.Data) {
			t.Errorf("put of %s: %q: %s", form.Name, keys.values["file"], out)
		}
	}
}

func TestImportReportsWhatHappened(t *testing.T) {
	const first = `{"key":"a","value":"1"}` + "\n"
	keys, run := importServer(t)
	if status, out := run("keyspace create carts --replication multi", nil); status != 0 {
		t.Fatal(out)
	}

	for _, c := range []struct {
		args, input string
		status      int
		says        string
		written     int
	}{
		{"orders", first + `{"key":"unconfirmed","value":"2"}`, 0, "may itself have written 1 of the keys", 2},
		{"orders", first + `{"key":"refused","value":"2"}`, exit.Conflict, `input:2: cannot write key "refused": keyspace "orders": is full`, 1},
		{"orders", `{"key":"b","value":"0","expiresAt":"2001-01-01T00:00:00Z"}` + first, 0, "1 expired", 1},
		{"orders", `{"key":"a","value":"1","expiresAt":"9999-01-01T00:00:00Z"}`, 0, "expiry of 1 key was shortened", 1},
		{"orders -f -", first + `{"key":"b","val":"2"}`, exit.Usage, "wrote 1 key", 1},
		{"orders -f -", first + "{\"key\":\"cut \xc3", exit.Usage, "wrote 1 key", 1},
		{"carts", first, exit.Conflict, "hint: add --overwrite", 0},
	} {
		clear(keys.values)
		status, out := run("kv import "+c.args, []byte(c.input))
		if status != c.status || !strings.Contains(out, c.says) || len(keys.values) != c.written {
			t.Errorf("%s of %q: exit code %d, %d keys: %s", c.args, c.input, status, len(keys.values), out)
		}
	}
}

package cli_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/durablekeys/durablekeystest"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// erasureWorld is a cluster with the durable groups "bank" and "copy".
type erasureWorld struct {
	*httpapitest.Cluster
	t        *testing.T
	url, dir string
	repairer durablekeystest.Repairer
	// alarms has the alarms that keys get in a backup.
	alarms map[string]time.Time
}

// newErasureWorld calls beforeQuery with each query for erased keys, and its number from 1.
func newErasureWorld(t *testing.T, level int, beforeQuery func(w *erasureWorld, number int64, r *http.Request)) *erasureWorld {
	w := &erasureWorld{Cluster: httpapitest.NewAt("n1", level), t: t, dir: t.TempDir()}
	w.Template()
	w.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	for _, name := range []string{"bank", "copy"} {
		service := &fsm.Service{Hosts: []string{name + ".test"}, RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}
		w.Must(fsm.ApplyDescriptions{
			Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: name, Template: "web", MaxSize: 1, Service: service}}},
			Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: fsm.DurableDataName(name), Shards: 1}}},
		})
	}

	api, err := httpapi.New(httpapi.Config{
		Node: "n1", Cluster: w.Cluster, Status: w.Status, Open: httpapitest.Open, Keys: indexedKeys{},
		DurableKeys: durablekeystest.Inspector{}, Repairs: &w.repairer, Eraser: durablekeystest.Eraser{{Node: "n1", IsConfirmed: true}},
	})
	if err != nil {
		t.Fatal(err)
	}
	api.Start()

	var queries atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) == "durable-erased-keys" {
			beforeQuery(w, queries.Add(1), r)
		}
		api.ServeHTTP(out, r)
	}))
	t.Cleanup(func() {
		_ = api.Shutdown(context.Background())
		server.Close()
	})

	w.url = server.URL
	return w
}

func (w *erasureWorld) record(hashes ...string) {
	data, _ := w.State().DurableData("bank")
	w.Must(fsm.RecordErasures{Group: "bank", Keyspace: data.ID, Hashes: hashes})
}

// headWithOneValue has a format, a revision, and the number and the bytes of the values.
const headWithOneValue = "\x01" + "\x00\x00\x00\x00\x00\x00\x00\x01" + "\x00\x00\x00\x01" + "\x00\x00\x00\x02"

// save writes a backup in which each of the bank's keys has one value, and returns the arguments that name it.
func (w *erasureWorld) save(keys ...string) string {
	page := &archive.Page{}
	for _, key := range keys {
		page.Entries = append(page.Entries, archive.Entry{Key: entries.HeadName(key), Value: headWithOneValue + w.storedAlarm(key), Revision: 1}, archive.Entry{Key: "v{" + key + "}n", Value: "1", Revision: 1})
	}
	part := client.BackupPart{Name: archive.Keyspace + "bank-data", Keys: int64(len(page.Entries)), Bytes: page.Bytes()}

	var file bytes.Buffer
	secret := peer.NewSecret()
	out, err := archive.NewWriter(&file, secret.SealKey())
	if err != nil {
		w.t.Fatal(err)
	}

	backup, keyFile := filepath.Join(w.dir, "backup"), filepath.Join(w.dir, "key")
	if err := errors.Join(
		out.Section(archive.State, func() error { return w.State().WriteSnapshot(out) }),
		out.Section(part.Name, func() error { return out.WritePage(page) }),
		out.Finish(&archive.Trailer{Summary: client.BackupSummary{ID: "b", Parts: []client.BackupPart{part}}}),
		os.WriteFile(backup, file.Bytes(), 0o600),
		os.WriteFile(keyFile, []byte(secret.RecoveryText()), 0o600),
	); err != nil {
		w.t.Fatal(err)
	}
	return backup + " --recovery-key-file " + keyFile
}

// storedAlarm returns the bytes that a key's alarm adds to its head.
func (w *erasureWorld) storedAlarm(key string) string {
	at, hasAlarm := w.alarms[key]
	if !hasAlarm {
		return ""
	}

	const id, noFailures = "\x00\x00\x00\x00\x00\x00\x00\x01", "\x00\x00\x00\x00\x00\x00\x00"
	due := string(binary.BigEndian.AppendUint64(nil, uint64(at.UnixMilli())))
	return id + due + due + noFailures
}

// expect runs a command, and checks its exit code, a part of its output, and the changes that it has sent. It returns the output.
func (w *erasureWorld) expect(line string, wantCode int, wantText, wantChanges string) string {
	var out bytes.Buffer
	env := map[string]string{"PACELINE_ENDPOINTS": w.url, "PACELINE_LOGIN_FILE": filepath.Join(w.dir, "login.json")}
	code := cli.Run(w.t.Context(), cli.New(cli.Options{Out: &out, Err: &out, Env: func(name string) string { return env[name] }}), strings.Fields(line))

	var changes []string
	for _, r := range w.repairer.Repairs() {
		changes = append(changes, string(r.Action)+" "+r.Key)
	}
	if code != wantCode || !strings.Contains(out.String(), wantText) || strings.Join(changes, ", ") != wantChanges {
		w.t.Errorf("exit code %d after the changes %q:\n%s", code, changes, &out)
	}
	return out.String()
}

func TestDurableEraseNeedsDataOrAnEarlierErasure(t *testing.T) {
	const line = "durable erase bank alice gone"
	asIs := func(*erasureWorld, int64, *http.Request) {}
	newErasureWorld(t, fsm.LevelDefaults, asIs).expect(line, exit.NotFound, `key "gone" has no data`, "erase alice")

	w := newErasureWorld(t, fsm.LevelDefaults, asIs)
	w.Must(fsm.InitErasures{Secret: "secret"})
	w.record(w.State().ErasureHash("bank", "gone"))
	w.expect(line, exit.OK, "its erasure is recorded", "erase alice, erase gone")
}

func TestDurableRestoreLeavesErasedKeysOut(t *testing.T) {
	const first, afterPrompt, afterWrites = 1, 2, 3
	for name, c := range map[string]struct {
		erasedBefore  int64 // the query
		args          string
		code          int
		text, changes string
	}{
		"a named key":           {first, "bank %s k1 k2", exit.Conflict, `key "k1" was erased after the backup`, ""},
		"a prefix":              {first, "bank %s --prefix k", exit.OK, "are left out: 1", "replace k2"},
		"all keys of a prefix":  {first, "bank %s --prefix k1", exit.Conflict, "all keys that begin with", ""},
		"another group":         {first, "copy %s --from bank --prefix k", exit.OK, "are left out: 1", "replace k2"},
		"named, at the prompt":  {afterPrompt, "bank %s k1 k2", exit.Conflict, "nothing was changed", ""},
		"prefix, at the prompt": {afterPrompt, "bank %s --prefix k", exit.OK, "are left out: 1", "replace k2"},
		"during the writes":     {afterWrites, "bank %s k1", exit.Conflict, `may be back: ["k1"]`, "replace k1"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newErasureWorld(t, fsm.LevelDefaults, func(w *erasureWorld, number int64, _ *http.Request) {
				if number == c.erasedBefore {
					w.record(w.State().ErasureHash("bank", "k1"))
				}
			})
			w.Must(fsm.InitErasures{Secret: "secret"})
			w.record(w.State().ErasureHash("bank", "k2")) // before the backup

			w.expect("durable restore --yes "+fmt.Sprintf(c.args, w.save("k1", "k2")), c.code, c.text, c.changes)
		})
	}
}

func TestDurableRestoreRefusesABackupOlderThanTheRecord(t *testing.T) {
	w := newErasureWorld(t, fsm.LevelDefaults, func(*erasureWorld, int64, *http.Request) {})
	line := "durable restore --yes bank " + w.save("k1") + " k1"

	_, limit := w.State().CountErasedKeys()
	var hashes []string
	for n := range limit + limit/50 {
		hashes = append(hashes, fmt.Sprintf("%032x", n))
	}
	w.Must(fsm.InitErasures{Secret: "secret"})
	for chunk := range slices.Chunk(hashes, 10_000) {
		w.record(chunk...)
	}

	w.expect(line, exit.Conflict, "is older than the erasures that this cluster remembers", "")
	w.expect(line+" --include-erased", exit.OK, "wrote 1 key", "replace k1")
}

func TestDurableRestoreRefusesOverdueAlarms(t *testing.T) {
	for name, c := range map[string]struct {
		args          string
		code          int
		text, changes string
	}{
		"a named key":    {"k2", exit.Conflict, `key "k2" has an overdue alarm`, ""},
		"a prefix":       {"--prefix k", exit.Conflict, `key "k2" has an overdue alarm`, ""},
		"the other keys": {"k1 k3", exit.OK, "wrote 2 keys", "replace k1, replace k3"},
		"with the flag":  {"k2 --ring-overdue-alarms", exit.OK, "wrote 1 key", "replace k2"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newErasureWorld(t, fsm.LevelDefaults, func(*erasureWorld, int64, *http.Request) {})
			w.alarms = map[string]time.Time{"k1": time.Now().AddDate(0, 0, 1), "k2": time.Now().AddDate(0, 0, -1)}

			w.expect("durable restore --yes bank "+w.save("k1", "k2", "k3")+" "+c.args, c.code, c.text, c.changes)
		})
	}
}

func TestDurableImportRefusesOverdueAlarmsOverLiveKeys(t *testing.T) {
	const lines = `{"key":"k1","values":{"n":1},"index":{"by-bidder":[],"open":[]}}` + "\n" + `{"key":"k2","alarm":"2020-01-31T12:00:00Z"}` + "\n"

	for name, c := range map[string]struct {
		args          string
		code          int
		text, changes string
	}{
		"over live keys": {"--overwrite", exit.Conflict, `key "k2" has an overdue alarm`, ""},
		"with the flag":  {"--overwrite --ring-overdue-alarms", exit.OK, "wrote 2 keys", "replace k1, replace k2"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newErasureWorld(t, fsm.LevelDefaults, func(*erasureWorld, int64, *http.Request) {})
			file := filepath.Join(w.dir, "keys.jsonl")
			if err := os.WriteFile(file, []byte(lines), 0o600); err != nil {
				t.Fatal(err)
			}

			w.expect("durable import bank -f "+file+" "+c.args, c.code, c.text, c.changes)
		})
	}
}

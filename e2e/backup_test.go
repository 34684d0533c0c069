//go:build linux

package e2e_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// backupFiles describes a database whose one file is its dump, and a group that links it.
const backupFiles = `
kind: template
name: db
artifact: ./db
command: start
volumes: [{name: data}]
secrets: {PASSWORD: {secret: password}}
healthCheck: {type: none}
backup: {dump: [dump], restore: [load]}
---
kind: group
name: db
template: db
minSize: 1
maxSize: 1
update: {bake: 1ms}
service: {internal: {protocol: tcp}}
---
kind: template
name: web
artifact: ./db
command: start
links: [{group: db}]
---
kind: group
name: web
template: web
minSize: 1
maxSize: 1
update: {bake: 1ms}
---
kind: cron
group: web
name: yearly
at: "0 3 29 2 *"
command: [start]
`

var backupKeyspaces = []fsm.Keyspace{
	{Name: "orders", Shards: 16, Database: new(3)},
	{Name: "locks", Shards: 1, InMemory: true},
	{Name: "carts", Shards: 16, Replication: "multi"},
}

// drill is a backup with what it must bring back.
type drill struct {
	t         *testing.T
	dir       string
	file, key string
	// broken makes the dump and the load fail while it exists.
	broken string
	keys   map[string]map[string]string
}

// TestBackupOfDestroyedCluster destroys all nodes, and restores onto new ones of the same names.
func TestBackupOfDestroyedCluster(t *testing.T) {
	t.Parallel()
	smoke(t)
	old := backupFleet(t)
	d := newDrill(old)
	d.fill(old)
	d.save(old)
	if tier.Includes(tier.CI) {
		must(t, os.Remove(d.broken))
		d.drills(old)
		must(t, os.WriteFile(d.broken, nil, 0o644))
	}

	old.killAll()
	for _, n := range old.nodes {
		n.endInstances()
		must(t, os.RemoveAll(n.dir))
	}

	f := backupFleet(t)
	d.refusesDamage(f)
	d.restoreInTwoAttempts(f)
	d.compareKeys(f)
	d.fences(f)
	d.replacesOnlyWhatIsNamed(f)

	f.killAll()
	f.startAll()
	f.whole()
	delete(d.keys, "locks")
	d.compareKeys(f)
}

func newDrill(f *fleet) *drill {
	dir := filepath.Join(f.dir, "drill")
	must(f.t, os.MkdirAll(filepath.Join(dir, "db"), 0o755))
	return &drill{
		t: f.t.(*testing.T), dir: dir, keys: map[string]map[string]string{},
		file: filepath.Join(dir, "backup"), key: filepath.Join(dir, "recovery.key"), broken: filepath.Join(dir, "broken"),
	}
}

// run runs the binary with an input, and expects an exit code and parts of what it prints to either stream.
func (d *drill) run(f *fleet, stdin []byte, code int, line string, parts ...string) (stdout []byte) {
	d.t.Helper()
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(d.t.Context(), os.Getenv(binEnv), append([]string{"--endpoint", f.nodes[0].api()}, strings.Fields(line)...)...)
	cmd.Dir, cmd.Env = d.dir, environment()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(stdin), &out, &errs
	_ = cmd.Run()

	printed := errs.String() + out.String()
	if cmd.ProcessState.ExitCode() != code {
		d.t.Fatalf("%s: %s, expected %d:\n%.2000s", line, cmd.ProcessState, code, printed)
	}
	for _, part := range parts {
		if !strings.Contains(printed, part) {
			d.t.Fatalf("%s: %q is not in:\n%.2000s", line, part, printed)
		}
	}
	return out.Bytes()
}

func (d *drill) fill(f *fleet) {
	rows := `"$PACELINE_VOLUMES/data/rows"`
	fail := "[ ! -e " + d.broken + ` ] || { echo "no luck with $PASSWORD" >&2; exit 3; }`
	for name, script := range map[string]string{"start": "exec sleep 3600", "dump": "cat " + rows + "\n" + fail, "load": "cat >>" + rows + "\n" + fail, "sh": `exec /bin/sh "$@"`} {
		must(d.t, os.WriteFile(filepath.Join(d.dir, "db", name), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	}
	must(d.t, os.WriteFile(filepath.Join(d.dir, "files.yaml"), []byte(backupFiles), 0o644))

	d.run(f, []byte("open-sesame-12345"), 0, "secret set password")
	d.run(f, nil, 0, "token create ci --role deployer --groups web")
	d.run(f, nil, 0, "apply -f files.yaml --wait")
	d.run(f, d.rows(), 0, "exec -i db -- load")

	var lines bytes.Buffer
	for n := range 300 {
		item := client.ExportedKey{BinaryKey: fmt.Appendf(nil, "\xff\x00%d", n)}
		item.Value = strings.Repeat("v", n*n/8) // several pages in the keyspace of one shard
		if n%3 == 0 {
			item.ExpiresAt = time.Now().Add(time.Hour)
		}
		must(d.t, json.NewEncoder(&lines).Encode(item))
	}

	for _, k := range backupKeyspaces {
		f.keyspace(k)
		d.run(f, lines.Bytes(), 0, "kv import --overwrite "+k.Name)
		eventually(d.t, settleDeadline, "all keys at one copy", func() error {
			d.keys[k.Name] = d.export(f, k.Name)
			if len(d.keys[k.Name]) != 300 {
				return fmt.Errorf("%d keys", len(d.keys[k.Name]))
			}
			return nil
		})
	}
}

func (d *drill) rows() []byte { return bytes.Repeat([]byte("a row\x00\xff\n"), 400_000) }

// export returns the lines of an export, which have the value, the revision and the expiry, by their keys.
func (d *drill) export(f *fleet, keyspace string) map[string]string {
	keys := map[string]string{}
	for line := range strings.Lines(string(d.run(f, nil, 0, "kv export "+keyspace))) {
		var item client.ExportedKey
		must(d.t, json.Unmarshal([]byte(line), &item))
		if key := item.Key + string(item.BinaryKey); key != "" {
			keys[key] = line
		}
	}
	return keys
}

func (d *drill) save(f *fleet) {
	d.run(f, nil, 5, "backup save backup", "no recovery key")
	d.run(f, nil, 0, "cluster recovery-key recovery.key")
	d.run(f, nil, 0, "cluster snapshot save snapshot", "leaves out the keys")

	piped := d.run(f, nil, 0, "backup save -")
	must(d.t, os.WriteFile(d.file, piped, 0o600))
	d.run(f, piped, 0, "backup verify - --recovery-key-file recovery.key", "orders: 300 keys", "volume     db")
	if bytes.Contains(piped, []byte("a row")) || bytes.Contains(piped, []byte("vvvvvvvv")) {
		d.t.Error("the backup has plain text")
	}

	// A failed dump neither ends the backup nor replaces a good one.
	must(d.t, os.WriteFile(d.broken, nil, 0o644))
	out := d.run(f, nil, 1, "backup save backup", "FAILED     volume/db: dump exited with status 3", "no luck with", "backup.incomplete")
	if bytes.Contains(out, []byte("open-sesame")) {
		d.t.Errorf("a secret was printed: %s", out)
	}
	d.run(f, nil, 1, "backup verify backup.incomplete --recovery-key-file recovery.key", "orders: 300 keys", "FAILED")
	d.run(f, nil, 0, "backup save other --exclude volume/db", "left out   volume/db: it was excluded")
}

const restoreLine = "backup restore --recovery-key-file recovery.key "

func (d *drill) refusesDamage(f *fleet) {
	whole, err := os.ReadFile(d.file)
	must(d.t, err)
	flipped := bytes.Clone(whole)
	flipped[len(flipped)/2] ^= 1

	d.run(f, whole[:len(whole)-1], 2, restoreLine+"-", "cut off or damaged")
	d.run(f, flipped, 2, restoreLine+"-", "cut off or damaged")
	d.run(f, nil, 2, restoreLine+"snapshot", "not a paceline backup")

	d.run(f, nil, 0, restoreLine+"backup --dry-run", "group db would be created", "keyspace orders would be created", "cron web/yearly is paused")
	for _, noun := range []string{"keyspace", "group", "artifact", "secret"} {
		if out := d.run(f, nil, 0, noun+" list -o name"); len(out) > 0 {
			d.t.Fatalf("a refused restore or a dry run has left %s", out)
		}
	}
}

func (d *drill) restoreInTwoAttempts(f *fleet) {
	ctx, c := d.t.Context(), f.any()
	d.run(f, nil, 5, restoreLine+"backup", "up to the dump of group db", "load exited with status 3")

	instances, err := c.GroupInstances(ctx, "web", client.WithConsistency(client.Strong))
	must(d.t, err)
	for _, i := range instances.Items {
		if !i.State.Terminal() {
			d.t.Fatalf("web has started before the dump was loaded: %+v", i)
		}
	}
	if out := d.run(f, nil, 0, "api GET /v1/services/db"); bytes.Contains(out, []byte(`"address"`)) {
		d.t.Fatalf("the half-loaded database is routed: %s", out)
	}
	d.run(f, nil, 0, "api GET /v1/status", "dump_awaited")
	d.run(f, nil, 0, "group status web", "waits until the dump of group db is loaded")

	// The load appends, so it would double the rows on the same volume.
	must(d.t, os.Remove(d.broken))
	d.run(f, nil, 0, restoreLine+"backup", "token ci cannot be restored", "--role deployer --groups 'web'", "cron web/yearly is paused")
	if !bytes.Equal(d.run(f, nil, 0, "exec db -- dump"), d.rows()) {
		d.t.Fatal("the volume has other rows")
	}

	f.converged("web")
	d.run(f, []byte(`echo "$PASSWORD"`), 0, "exec -i db -- sh", "open-sesame-12345")
	d.run(f, nil, 0, "api GET /v1/services/db", `"address"`)
	d.run(f, nil, 0, "keyspace get orders -o json", `"database": 3`)
	d.run(f, nil, 5, restoreLine+"backup --replace state --keep-live", "nothing was changed")
}

func (d *drill) compareKeys(f *fleet) {
	d.t.Helper()
	for name, want := range d.keys {
		if got := d.export(f, name); !maps.Equal(got, want) {
			d.t.Fatalf("keyspace %s has %d keys, which differ from the %d that were saved", name, len(got), len(want))
		}
	}
}

// fences expects the revision of a new write to be above the margin.
func (d *drill) fences(f *fleet) {
	const margin = 1 << (23 + 24)

	for _, keyspace := range []string{"orders", "locks"} {
		var saved client.ExportedKey
		must(d.t, json.Unmarshal([]byte(d.keys[keyspace]["\xff\x001"]), &saved))

		var written *client.KeyInfo
		eventually(d.t, settleDeadline, "a write", func() (err error) {
			written, err = f.any().PutKey(d.t.Context(), keyspace, "new", nil, 0)
			return err
		})
		if written.Revision < saved.Revision+margin || written.Revision >= 1<<53 {
			d.t.Errorf("%s: revision %d follows %d", keyspace, written.Revision, saved.Revision)
		}
	}
}

func (d *drill) replacesOnlyWhatIsNamed(f *fleet) {
	d.run(f, nil, 5, restoreLine+"backup --again --replace keyspace/orders", "would overwrite live data: state, keyspace/carts, keyspace/locks, volume/db")
	d.run(f, nil, 0, "kv get orders/new")

	d.run(f, []byte("newer"), 0, "exec -i db -- load")
	d.run(f, nil, 0, restoreLine+"backup --again --replace keyspace/orders,volume/db --keep-live", "kept live  state, keyspace/carts, keyspace/locks")

	_, _, errOrders := f.any().GetKey(d.t.Context(), "orders", "new")
	_, _, errLocks := f.any().GetKey(d.t.Context(), "locks", "new")
	if client.CodeOf(errOrders) != fsm.NotFound || errLocks != nil {
		d.t.Fatalf("the wrong keyspace was replaced: %v", errors.Join(errOrders, errLocks))
	}
	if !bytes.Equal(d.run(f, nil, 0, "exec db -- dump"), d.rows()) {
		d.t.Fatal("the volume was not replaced")
	}
}

func backupFleet(t *testing.T) *fleet {
	f := newFleet(t, 3, "--allow-artifacts", "--profile", "wan")
	for _, n := range f.nodes {
		n.flags = []string{"--internal-addr", n.ip}
	}

	f.startAll()
	f.whole()
	return f
}

//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/client"
)

// protectedGroups has a database whose dump is a constant, and a group whose files are saved.
const protectedGroups = `
kind: template
name: db
artifact: ./db
command: start
volumes: [{name: data}]
healthCheck: {type: none}
backup: {dump: [dump], restore: [load]}
---
kind: group
name: db
template: db
minSize: 1
maxSize: 1
update: {bake: 1ms}
---
kind: template
name: uploads
artifact: ./db
command: start
volumes: [{name: data}]
healthCheck: {type: none}
---
kind: group
name: uploads
template: uploads
minSize: 1
maxSize: 1
update: {bake: 1ms}
backup: {maxPause: 1m}
`

// TestProtectionOfVolumes follows two volumes through a manual backup, a dump that hangs and its retry, a stalled
// deploy, a directory that is emptied, and the loss of the recovery key.
func TestProtectionOfVolumes(t *testing.T) {
	t.Parallel()
	full(t)
	f := running(t, 1, "--allow-artifacts", "--backup-dir", t.TempDir())
	d := newDrill(f)
	for name, script := range map[string]string{
		"start": `touch "$PACELINE_VOLUMES/data/rows"; exec sleep 3600`,
		"dump":  "[ ! -e " + d.broken + " ] || exec sleep 3600\necho rows",
		"load":  "cat >/dev/null",
	} {
		must(t, os.WriteFile(filepath.Join(d.dir, "db", name), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	}
	must(t, os.WriteFile(filepath.Join(d.dir, "files.yaml"), []byte(protectedGroups), 0o644))
	d.run(f, nil, 0, "apply -f files.yaml --wait")
	d.run(f, nil, 0, "cluster recovery-key recovery.key")

	expect := func(group, state, schedule string) {
		t.Helper()
		eventually(t, 10*settleDeadline, "the volume of "+group+" is "+state, func() error {
			v, err := f.any().GetVolume(t.Context(), group, "data")
			if err == nil && (v.Backup.State != state || v.Backup.Schedule != schedule) {
				return fmt.Errorf("it has %+v", v.Backup)
			}
			return err
		})
	}

	d.run(f, nil, 0, "status", "volume db/data is unprotected: it is in no backup yet")
	d.run(f, nil, 0, "backup save backup")
	expect("db", client.BackupSaved, "")

	must(t, os.WriteFile(d.broken, nil, 0o644))
	f.cli("backup", "schedule", "set", "rare", "--at", "0 3 29 2 *", "--dir", "rare", "--timeout", "1m")
	d.run(f, nil, 1, "backup schedule run rare", "volume/db", "its share of the backup's timeout")
	d.run(f, nil, 0, "backup schedule show rare", "incomplete", "next retry")
	d.run(f, nil, 1, "status --check", "backup_incomplete", "has no good copy of it; its last good backup is of")
	expect("uploads", client.BackupSaved, "rare")

	must(t, os.Remove(d.broken))
	expect("db", client.BackupSaved, "rare")

	for _, group := range []string{"db", "uploads"} {
		d.run(f, nil, 0, "deploy "+group+" --cpu 1000 --detach")
	}
	d.run(f, nil, 0, "backup save stalled", "volume     db", "volume     uploads")
	d.run(f, nil, 0, "backup restore stalled --recovery-key-file recovery.key --only volume/db --yes")

	other := running(t, 1, "--allow-artifacts")
	d.run(other, nil, 0, "backup restore stalled --recovery-key-file recovery.key")
	if g, err := other.any().GetGroup(t.Context(), "db"); err != nil || g.Version != 1 {
		t.Errorf("the restored group is %+v: %v", g, err)
	}

	dirs, err := filepath.Glob(filepath.Join(f.nodes[0].dir, "volumes", "db.data.*"))
	must(t, err)
	for _, dir := range dirs {
		must(t, os.RemoveAll(dir))
	}
	f.awaitFinding("volume_missing", "db", "backup restore FILE --only volume/db")
	d.run(f, nil, 0, "exec db -- dump", "rows")
	d.run(f, nil, 0, "backup save rescue", "volume     db")

	d.run(f, nil, 0, "cluster reset-access --yes", "recovery key")
	d.run(f, nil, 1, "status --check", "backup_key_missing")
}

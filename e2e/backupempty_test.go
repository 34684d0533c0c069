//go:build linux

package e2e_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
)

// The broker writes a log, and only creates the file for its data. The dump of db is a header, and that of
// cache one that differs each time, as those of Redis and PostgreSQL do.
const emptyBackupFiles = `
kind: template
name: broker
artifact: ./db
command: broker
volumes: [{name: data}, {name: logs}]
healthCheck: {type: none}
---
kind: group
name: broker
template: broker
minSize: 1
maxSize: 1
update: {bake: 1ms}
---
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
name: cache
artifact: ./db
command: start
volumes: [{name: data}]
healthCheck: {type: none}
backup: {dump: [stamp], restore: [load]}
---
kind: group
name: cache
template: cache
minSize: 1
maxSize: 1
update: {bake: 1ms}
`

func TestAnEmptyBackupSaysSo(t *testing.T) {
	full(t)
	t.Parallel()
	f := running(t, 1, "--allow-artifacts")
	d := newDrill(f)

	const sleep = "exec sleep 3600"
	for name, script := range map[string]string{
		"broker": `cd "$PACELINE_VOLUMES"; echo started >logs/log; : >data/messages; ` + sleep,
		"start":  sleep, "dump": "echo header", "stamp": "echo header $$", "load": "cat >/dev/null",
	} {
		must(t, os.WriteFile(filepath.Join(d.dir, "db", name), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	}
	must(t, os.WriteFile(filepath.Join(d.dir, "files.yaml"), []byte(emptyBackupFiles), 0o644))
	d.run(f, nil, 0, "apply -f files.yaml --wait")
	d.run(f, nil, 0, "cluster recovery-key recovery.key")

	eventually(t, settleDeadline, "the broker's log in a backup", func() error {
		saved := string(d.run(f, nil, 0, "backup save backup", "EMPTY      volume broker/data has no data"))
		if strings.Count(saved, "EMPTY") != 1 {
			return errors.New(saved)
		}
		return nil
	})
	d.run(f, nil, 0, "volume get broker/data", "saved: it was empty in its last backup")
	for _, as := range []string{"", " --as copy --allow-unisolated"} {
		d.run(f, nil, 0, restoreLine+"backup --only volume/broker --dry-run"+as, "the backup has no data of volume broker/data")
	}

	var report client.DrillReport
	must(t, json.Unmarshal(d.run(f, nil, 1, drillLine+"backup --allow-unisolated -o json"), &report))
	if !slices.Equal(report.Backup.EmptyVolumes, []string{"broker/data"}) || len(report.Volumes) != 3 {
		t.Fatalf("the drill reports %+v", report)
	}
	for _, v := range report.Volumes {
		isCertain, hasFailed := v.Name != "volume/cache", v.Outcome == client.DrillFailed
		hasOtherData := v.Name == "volume/broker"
		if v.Empty != isCertain || hasFailed != (isCertain && !hasOtherData) || !strings.Contains(v.Reason, "NO DATA") {
			t.Errorf("the drill reports %+v", v)
		}
	}
}

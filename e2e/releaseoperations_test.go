//go:build linux

package e2e_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	volumeRows = "a row\x00\xff\nanother row\n"
	shopHost   = "shop.example.com"
	leapDay    = "0 3 29 2 *"
)

// operationsFiles describe a database with a volume, and a service with HTTPS that is linked to it.
const operationsFiles = `
{kind: template, name: store, artifact: ./store, command: start, volumes: [{name: data}], healthCheck: {type: none}, backup: {dump: [dump], restore: [load]}}
---
{kind: group, name: store, template: store, minSize: 1, maxSize: 1, update: {bake: 1ms}, service: {internal: {protocol: tcp}}}
---
{kind: template, name: shop, driver: process, command: '@sample', links: [{group: store}]}
---
{kind: group, name: shop, template: shop, minSize: 0, maxSize: 1, service: {hosts: [` + shopHost + `], https: {secret: shop-tls}}}
`

// hasOperations reports whether the release has all that came with the third one: volumes, HTTPS,
// links, crons, pools, backups and their schedules, and times in the logs of instances.
func (f *releaseFleet) hasOperations() bool { return f.from.Level >= fsm.LevelOperations }

// operationsFlags returns a node's flags for those, and creates what they name.
func (f *releaseFleet) operationsFlags(n *node) []string {
	f.writeFile("provider", "#!/bin/sh\n[ \"$1\" = list ] && echo end\n")
	must(f.t, os.MkdirAll(f.path("backups"), 0o755))
	return []string{"--https-addr", n.ip + ":7743", "--internal-addr", n.ip, "--pool-command", f.path("provider"), "--backup-dir", f.path("backups")}
}

func (f *releaseFleet) fillOperations() {
	f.t.Helper()
	bundle := selfSigned(f.t, shopHost, time.Now().Add(-time.Hour), time.Now().AddDate(100, 0, 0))
	f.writeFile("shop.pem", bundle.String())
	f.mustInvoke(invocation{bin: f.old, line: "secret set shop-tls", input: bundle.String()})

	const rows = `"$PACELINE_VOLUMES/data/rows"`
	for name, script := range map[string]string{"start": "exec sleep 100000", "dump": "cat " + rows, "load": "cat >>" + rows} {
		f.writeFile("store/"+name, "#!/bin/sh\n"+script+"\n")
	}
	f.writeFile("operations.yaml", operationsFiles)
	f.mustRun(f.old, "apply -f operations.yaml --wait")
	f.mustInvoke(invocation{bin: f.old, line: "exec -i store -- load", input: volumeRows})

	f.mustRun(f.old, "group maintenance shop")
	f.mustRun(f.old, "pool create spare --provider command --min 0 --max 2 --cpu 2 --memory 2048 --zone far --price 0.02")

	// Both are paused, or they would be due when the data is opened years later.
	f.mustRun(f.old, "cron create tool leap --paused --time-zone Europe/Berlin", "--at", leapDay, "--", "tool", "leap")
	f.mustRun(f.old, "cron run tool leap")
	f.mustRun(f.old, "backup schedule set leap --keep 3 --dir "+f.path("backups"), "--at", leapDay)
	f.mustRun(f.old, "backup schedule run leap")
	f.mustRun(f.old, "backup schedule set leap --paused")
}

// operationsPaths lists what is compared of them.
func (f *releaseFleet) operationsPaths() []response {
	return []response{
		{Path: "/v1/groups/shop/maintenance", Survives: inBackup},
		{Path: "/v1/crons", Survives: inBackup, Volatile: []string{"restoredAt", "scheduledUntil"}},
		{Path: "/v1/pools", Survives: inBackup, Volatile: []string{"settingsRevision"}},
		{Path: "/v1/backup-schedules", Survives: onDisk},
		{Path: "/v1/backup-schedules", Survives: inBackup, Volatile: []string{"status"}}, // the files are the old cluster's
		{Path: "/v1/certificates", Survives: inBackup, Volatile: []string{"servedBy"}},
		{Path: "/v1/volumes", Survives: onDisk, Volatile: []string{"attached", "backup", "bytes", "directory", "instance", "revision", "unconfined"}},
		{Path: "/v1/instances/" + f.ids("pinned")[0] + "/logs?timestamps=true", Survives: onDisk},
	}
}

// chownVolumes gives unpacked volumes to the user as whom a node of root runs instances.
func (f *releaseFleet) chownVolumes() {
	if os.Geteuid() != 0 {
		return
	}

	const instanceUser = 65534
	volumes, err := filepath.Glob(f.path("n1/volumes/*.*/data"))
	must(f.t, err)
	for _, volume := range volumes {
		must(f.t, filepath.WalkDir(volume, func(path string, _ fs.DirEntry, err error) error {
			return errors.Join(err, os.Lchown(path, instanceUser, instanceUser))
		}))
	}
}

// stillOperates uses the volume, the cron and the certificate.
func (f *releaseFleet) stillOperates() {
	t := f.t
	t.Helper()
	eventually(t, settleDeadline, "the rows of the volume", func() error {
		rows, err := f.invoke(invocation{bin: present(), line: "exec store -- dump"})
		if err == nil && rows != volumeRows {
			t.Errorf("the volume has %q, want %q", rows, volumeRows)
		}
		return err
	})
	if out := f.mustRun(present(), "cron run tool leap"); !strings.Contains(out, "did leap") {
		t.Errorf("the cron prints %q", out)
	}

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(f.readFile("shop.pem")))
	for _, n := range f.nodes {
		eventually(t, settleDeadline, "the certificate at "+n.name, func() error {
			conn, err := tls.DialWithDialer(&net.Dialer{Timeout: settleDeadline}, "tcp", n.ip+":7743", &tls.Config{ServerName: shopHost, RootCAs: roots})
			if err != nil {
				return err
			}
			return conn.Close()
		})
	}
}

// backups returns the backup that was saved by hand, and the schedule's.
func (f *releaseFleet) backups() []string {
	f.t.Helper()
	scheduled, err := filepath.Glob(f.path("backups/*.backup"))
	if err != nil || len(scheduled) != 1 {
		f.t.Fatalf("the schedule has saved %q: %v", scheduled, err)
	}
	return []string{"full.backup", scheduled[0]}
}

// verifiesBackups has a binary read all of them.
func (f *releaseFleet) verifiesBackups(bin string) {
	f.t.Helper()
	for _, file := range f.backups() {
		f.mustRun(bin, "backup verify --recovery-key-file recovery.key "+file)
	}
}

func (f *releaseFleet) extractsDumps() {
	f.t.Helper()
	for k, file := range f.backups() {
		dump := fmt.Sprint("dump", k)
		f.mustRun(present(), "backup extract "+file+" volume/store --recovery-key-file recovery.key --to "+dump)
		if rows := f.readFile(dump); rows != volumeRows {
			f.t.Errorf("the dump in %s is %q, want %q", file, rows, volumeRows)
		}
	}
}

// TestReleaseFullBackup restores the file of `backup save` into a new cluster: state, keys, programs and a volume.
func TestReleaseFullBackup(t *testing.T) {
	withEachFixture(t, func(t *testing.T, old *releaseFleet, inv *inventory) {
		if !old.hasOperations() {
			return
		}
		old.verifiesBackups(present())
		old.extractsDumps()

		f := newReleaseFleet(t, old.from, 1)
		f.writeFile("shop.pem", old.readFile("shop.pem"))
		f.mustRun(present(), "keygen cluster.key")
		f.startAll()
		f.whole()

		f.mustRun(present(), "backup restore "+old.path("full.backup")+" --recovery-key-file "+old.path("recovery.key"))
		f.keyspacesSettled()
		f.compare(inv, inBackup, "revision", "updatedAt")
		f.stillOperates()
		if f.hasProjects() {
			old.extractsFiles()
			f.stillServesProjects()
		}
		if f.hasDurableKeys() {
			f.stillRingsAlarms()
		}
		if f.hasTurns() {
			f.stillTakesTurns(inv)
		}
		if f.hasTasks() {
			f.stillRunsTasks(inv)
		}
		if f.hasIndexes() {
			f.stillReadsIndexes(inv.Indexes)
		}
		f.launchesWithSecret()

		for _, name := range keptKeyspaces {
			path := fmt.Sprintf("/v1/keyspaces/%s/keys?prefix=key-&limit=100", name)
			keys, err := f.nodes[0].document(path)
			must(t, err)
			sameJSON(t, comparison{ignored: []string{"revision"}}, decodeAny(t, inv.body(t, path)), keys)
		}
	})
}

//go:build linux

package e2e_test

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

const drillLine = "backup drill --recovery-key-file recovery.key "

// TestSmallRestores repairs small mistakes in a live cluster of processes.
func TestSmallRestores(t *testing.T) {
	t.Parallel()
	full(t)
	f := backupFleet(t)
	d := newDrill(f)
	d.fill(f)
	d.run(f, nil, 0, "cluster recovery-key recovery.key")
	d.run(f, nil, 0, "backup save backup")

	d.run(f, []byte("newer"), 0, "exec -i db -- load")
	d.run(f, []byte("rotated-67890"), 0, "secret set password")
	d.run(f, nil, 0, "rollout status db --watch")
	live := f.ids("db")

	d.copiesBesideTheLiveGroup(f)
	d.drills(f)
	if rows := d.run(f, nil, 0, "exec db -- dump"); !bytes.HasSuffix(rows, []byte("newer")) || f.ids("db")[0] != live[0] {
		t.Fatal("a copy has changed the live group")
	}

	d.restoresASecret(f)
	d.dryRunTellsTheTruth(f, "backup --only state,keyspace/orders,volume/db --yes")
}

func (d *drill) copiesBesideTheLiveGroup(f *fleet) {
	const asCopy = restoreLine + "backup --only volume/db --as db-copy"
	d.run(f, nil, 5, asCopy, "--allow-unisolated")
	d.run(f, nil, 2, restoreLine+"backup --only volume/db --as= --yes", "--as is empty")
	d.run(f, nil, 0, asCopy+" --allow-unisolated --dry-run", "group db-copy would be created")
	d.run(f, nil, 0, asCopy+" --allow-unisolated", "group db-copy was created")
	d.run(f, nil, 5, asCopy+" --allow-unisolated", "already exists")

	if !bytes.Equal(d.run(f, nil, 0, "exec db-copy -- dump"), d.rows()) {
		d.t.Fatal("the copy has other rows")
	}
	d.run(f, []byte(`echo "$PASSWORD"`), 0, "exec -i db-copy -- sh", "open-sesame-12345")
	d.run(f, nil, 5, "group update db-copy --route", "cannot have a service")
	d.run(f, nil, 2, "deploy db-copy --env A=1", "a copy from a backup")

	for _, line := range []string{"backup save other", "export", "api GET /v1/services/db-copy"} {
		if out := string(d.run(f, nil, 0, line)); strings.Contains(out, "volume     db-copy") || strings.Contains(out, "name: db-copy") || strings.Contains(out, `"address"`) {
			d.t.Fatalf("%s has the copy:\n%s", line, out)
		}
	}

	d.run(f, nil, 0, "group delete db-copy --wait", "is deleted with its group")
	d.awaitNoCopy(f, "db-copy", settleDeadline)
}

// awaitNoCopy waits until no resource, and no directory that a node reports, has a text in its name.
func (d *drill) awaitNoCopy(f *fleet, name string, within time.Duration) {
	eventually(d.t, within, "nothing is left of the copy", func() error {
		for _, noun := range []string{"group", "template", "secret", "volume"} {
			if out, code := paceline(d.t.Context(), "--endpoint", f.nodes[0].api(), noun, "list"); code != 0 || strings.Contains(out, name) {
				return fmt.Errorf("%s", out)
			}
		}
		return nil
	})
}

func (d *drill) drills(f *fleet) {
	d.run(f, nil, 1, drillLine+"backup", "SKIPPED    volume/db", "--allow-unisolated")
	d.run(f, nil, 0, drillLine+"backup --allow-unisolated", "passed     volume/db", "no health check")

	must(d.t, os.WriteFile(d.broken, nil, 0o644))
	out := d.run(f, nil, 1, drillLine+"backup --allow-unisolated", "FAILED     volume/db: load exited with status 3", "no luck with")
	if bytes.Contains(out, []byte("open-sesame")) {
		d.t.Errorf("a secret was printed: %s", out)
	}

	must(d.t, os.Remove(d.broken))
	d.awaitNoCopy(f, "drill-", settleDeadline)
}

func (d *drill) restoresASecret(f *fleet) {
	const secret = restoreLine + "backup --only secret/password"
	d.run(f, nil, 2, restoreLine+"backup --only secret/other --yes", `has no secret "other"`)
	d.run(f, nil, 0, secret+" --dry-run", "secret password would be overwritten", "group db would be restarted")
	d.run(f, nil, 0, secret+" --yes", "secret password was overwritten")
	d.run(f, nil, 0, "rollout status db --watch")
	d.run(f, []byte(`echo "$PASSWORD"`), 0, "exec -i db -- sh", "open-sesame-12345")
	d.run(f, nil, 0, secret+" --yes", "is unchanged")
}

// dryRunTellsTheTruth compares a dry run with the restore that follows it.
func (d *drill) dryRunTellsTheTruth(f *fleet, arguments string) {
	d.run(f, []byte("x"), 0, "secret set newer")
	d.run(f, nil, 0, "group create newer --template web --min 1 --max 1")
	f.converged("newer")

	planned := string(d.run(f, nil, 0, restoreLine+arguments+" --dry-run",
		"secret newer would be deleted", "of group newer would be stopped", "keyspace orders would be replaced", "group db would be stopped"))
	done := string(d.run(f, nil, 0, restoreLine+arguments))

	isSettled := func(line string) bool {
		return strings.HasSuffix(line, " deleted\n") || strings.HasSuffix(line, " created\n")
	}
	for line := range strings.Lines(done) {
		would := strings.NewReplacer(" was ", " would be ", " are ", " would be ").Replace(line)
		if isSettled(line) && !strings.Contains(planned, would) {
			d.t.Errorf("the dry run has not said: %s%s", line, planned)
		}
	}
}

// TestAnInterruptedDrillLeavesNothing ends the client, and then the node that runs the drill, during the load.
func TestAnInterruptedDrillLeavesNothing(t *testing.T) {
	t.Parallel()
	full(t)
	f := backupFleet(t)
	d := newDrill(f)
	d.fill(f)

	must(t, os.WriteFile(filepath.Join(d.dir, "db", "load"), []byte("#!/bin/sh\nexec sleep 600\n"), 0o755))
	d.run(f, nil, 0, "apply -f files.yaml --wait")
	d.run(f, nil, 0, "cluster recovery-key recovery.key")
	d.run(f, nil, 0, "backup save backup")

	runner := f.nodes[1]
	for _, interrupt := range []func(*exec.Cmd){
		func(drill *exec.Cmd) { must(t, drill.Process.Signal(os.Interrupt)) },
		func(*exec.Cmd) { runner.kill(); runner.start() },
	} {
		drill := exec.CommandContext(t.Context(), os.Getenv(binEnv), strings.Fields("--endpoint "+runner.api()+" "+drillLine+"backup --allow-unisolated")...)
		drill.Dir, drill.Env = d.dir, environment()
		progress, err := drill.StderrPipe()
		must(t, err)
		must(t, drill.Start())

		lines := bufio.NewScanner(progress)
		for !strings.HasPrefix(lines.Text(), "restoring volume/db") {
			if !lines.Scan() {
				t.Fatal("the drill has ended before its load")
			}
		}

		d.run(f, nil, 0, "volume list", "drill-")
		interrupt(drill)
		if drill.Wait() == nil {
			t.Error("the drill has passed")
		}
		d.awaitNoCopy(f, "drill-", time.Minute+settleDeadline)
	}

	if !bytes.Equal(d.run(f, nil, 0, "exec db -- dump"), d.rows()) {
		t.Error("the live rows have changed")
	}
}

// containerFiles describes a database with a dump, and one whose files are saved.
const containerFiles = `
kind: template
name: %[1]s
image: %[2]s
command: /rowserver
args: [serve]
volumes: [{name: data, path: /data}]
secrets: {PASSWORD: {secret: password}}
healthCheck: {type: http, grace: %[3]s, timeout: 10s, fall: 100}
%[4]s
---
kind: group
name: %[1]s
template: %[1]s
minSize: 1
maxSize: 1
update: {bake: 1ms}
---
`

// TestTheCopyOfAContainerIsIsolated has a copy try the servers that the live container reaches.
func TestTheCopyOfAContainerIsIsolated(t *testing.T) {
	t.Parallel()
	full(t)
	image := rowServerImage(t)
	f := running(t, 1, "--docker", "--docker-allow-image", image)
	d := newDrill(f)

	files := fmt.Sprintf(containerFiles, "db", image, "2m", "backup: {dump: [/rowserver, dump], restore: [/rowserver, load]}") +
		fmt.Sprintf(containerFiles, "uploads", image, "5s", "")
	d.run(f, []byte("open-sesame-12345"), 0, "secret set password")
	d.run(f, []byte(files), 0, "apply -f - --wait")
	d.run(f, []byte("the rows that were saved"), 0, "exec -i db -- /rowserver load")
	d.run(f, []byte("a picture"), 0, "exec -i uploads -- /rowserver load")
	d.run(f, nil, 0, "cluster recovery-key recovery.key")
	d.run(f, nil, 0, "backup save backup")

	d.run(f, nil, 0, restoreLine+"backup --only volume/db --as db-copy", "no network")
	d.run(f, nil, 0, "exec db-copy -- /rowserver dump", "the rows that were saved")
	for _, server := range serversOnTheBridge(t, f.ids("uploads")[0]) {
		d.run(f, nil, 0, "exec db -- /rowserver dial "+server)
		d.run(f, nil, 1, "exec db-copy -- /rowserver dial "+server, "network is unreachable")
		d.run(f, nil, 1, "run db-copy -- /rowserver dial "+server, "network is unreachable")
	}
	if out := string(d.run(f, nil, 0, "exec db-copy -- /rowserver describe", "open-sesame-12345")); strings.Contains(out, "eth0") || strings.Contains(out, "PACELINE_TOKEN") {
		t.Errorf("the copy has a network or a token: %s", out)
	}

	d.run(f, nil, 0, drillLine+"backup", "passed     volume/db", "passed     volume/uploads: it was loaded, and has passed its health check")
	d.run(f, []byte("corrupt"), 0, "exec -i uploads -- /rowserver load")
	d.run(f, nil, 0, "backup save backup")
	d.run(f, []byte("repaired"), 0, "exec -i uploads -- /rowserver load")
	d.run(f, nil, 1, drillLine+"backup", "passed     volume/db", "FAILED     volume/uploads")
	d.awaitNoCopy(f, "drill-", settleDeadline)

	// Without a group of that name, in a cluster that has never had its secret.
	other := running(t, 1, "--docker", "--docker-allow-image", image)
	d.run(other, nil, 0, restoreLine+"backup --only volume/db --as db")
	d.run(other, nil, 0, "exec db -- /rowserver describe", "open-sesame-12345")
}

func rowServerImage(t *testing.T) string {
	needsEngine(t)

	dir, image := t.TempDir(), fmt.Sprintf("paceline-e2e-rows-%d", os.Getpid())
	outputOf(t, "env", "CGO_ENABLED=0", "go", "build", "-o", filepath.Join(dir, "rowserver"), "./testdata/rowserver")
	outputOf(t, "sh", "-c", `tar -C "$0" -c rowserver | docker import - "$1"`, dir, image)
	t.Cleanup(func() { harness.RemoveImage(t, image) })
	return image
}

// serversOnTheBridge returns the address of an instance's container, and of a new listener at its gateway.
func serversOnTheBridge(t *testing.T, instance string) []string {
	container := strings.TrimSpace(outputOf(t, "docker", "ps", "-q", "-f", "label=paceline.instance="+instance))
	addresses := strings.Fields(outputOf(t, "docker", "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{.Gateway}}{{end}}", container))

	host, err := net.Listen("tcp", net.JoinHostPort(addresses[1], "0"))
	must(t, err)
	t.Cleanup(func() { _ = host.Close() })
	return []string{net.JoinHostPort(addresses[0], "8080"), host.Addr().String()}
}

//go:build linux

package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// bulkDeadline bounds each step that reads or writes all the data.
const bulkDeadline = 15 * time.Minute

// valueFleet is three or more nodes for the group "values", which runs testdata/largevalues.py.
type valueFleet struct {
	*fleet
	ledger *valueLedger
	// limits are the cgroups of the nodes and of the command line, which runs under the command in under.
	limits []*harness.MemoryLimit
	under  []string
}

// newValueFleet starts no node.
func newValueFleet(t *testing.T, ledger *valueLedger, flags ...string) *valueFleet {
	tier.RequireProgram(t, python)
	f := &valueFleet{fleet: newFleet(t, 3, append(flags, "--allow-artifacts", "--profile", "wan")...), ledger: ledger}
	for _, n := range f.nodes {
		n.flags = []string{"--internal-addr", n.ip}
	}
	return f
}

// limitAll gives each node, and the command line, so much memory.
func (f *valueFleet) limitAll(mib int) {
	commands := f.memoryLimit("commands", mib)
	f.under = commands.Command()
	f.limits = append(f.limits, commands)

	for _, n := range f.nodes {
		f.limits = append(f.limits, n.limitMemory(mib))
	}
}

// checkProcesses fails the test if a process was killed for memory, or a node has ended.
func (f *valueFleet) checkProcesses() {
	f.t.Helper()
	for _, limit := range f.limits {
		must(f.t, limit.CheckNoKills())
	}
	for _, n := range f.nodes {
		if !n.runs() {
			f.t.Fatalf("%s has ended:\n%s", n.name, n.tail(30))
		}
	}
}

// fill deploys the group, and imports the first version of every key.
func (f *valueFleet) fill() {
	f.t.Helper()
	f.cli("deploy", "values", "testdata/largevalues.py", "--shard-key", "path:1", "--turns", "--min", "3", "--bake", "1ms")
	f.awaitShards(dataShards)

	file, into := io.Pipe()
	defer func() { _ = file.Close() }()
	go func() { _ = into.CloseWithError(f.ledger.writeImport(into)) }()
	must(f.t, f.stream(file, io.Discard, "durable import values"))
}

// run runs a command that may take long, in the fleet's directory.
func (f *valueFleet) run(line string) {
	f.t.Helper()
	must(f.t, f.stream(nil, io.Discard, line))
}

func (f *valueFleet) stream(in io.Reader, out io.Writer, line string) error {
	ctx, cancel := context.WithTimeout(f.t.Context(), bulkDeadline)
	defer cancel()

	var errs bytes.Buffer
	argv := slices.Concat(f.under, []string{present(), "--endpoint", f.nodes[0].api()}, strings.Fields(line))
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = f.dir, environment()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in, out, &errs
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w: %s", line, err, &errs)
	}
	return nil
}

// export returns the version of each key, after it has compared every byte.
func (f *valueFleet) export() []int64 {
	f.t.Helper()
	file, into := io.Pipe()
	ended := make(chan error)
	go func() {
		err := f.stream(nil, into, "durable export values")
		_ = into.Close()
		ended <- err
	}()

	versions, err := f.ledger.readExport(file)
	_ = file.Close()
	must(f.t, errors.Join(err, <-ended))
	return versions
}

// audit expects an export to have every write that was acknowledged before it.
func (f *valueFleet) audit() {
	f.t.Helper()
	oldest := loadVersions(f.ledger.acknowledged)
	versions := f.export()
	must(f.t, checkVersions(versions, oldest, loadVersions(f.ledger.sent)))
}

// awaitShards waits until the data has so many shards, which are spread over all nodes and in sync.
func (f *valueFleet) awaitShards(shards int) {
	f.t.Helper()
	c := f.any()
	must(f.t, harness.Poll(f.t.Context(), bulkDeadline, 200*time.Millisecond, func() error {
		f.checkProcesses()
		st, err := c.KeyspaceStatus(f.t.Context(), "values-data", client.WithConsistency(client.Strong))
		if err == nil && (st.Shards != shards || st.Settled != shards || len(st.Nodes) != len(f.nodes)) {
			err = fmt.Errorf("the shards have not settled: %+v", st)
		}
		return err
	}))
}

// segments returns the files of a node's store.
func (n *node) segments() []string {
	n.f.t.Helper()
	files, err := filepath.Glob(filepath.Join(n.dir, "store", "*.seg"))
	must(n.f.t, err)
	return files
}

package harness

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/egress"
)

// Cluster owns the processes and files of a test: its agents, their instances, and the programs beside them.
type Cluster struct {
	// Dir has NAME.log for each process, and the data directory NAME for each node.
	Dir string
	// Outside is the HTTPS proxy of all processes, which keeps them from reaching a real CA.
	Outside *egress.Proxy
	// LogLines is how much of each log a failed test prints.
	LogLines int

	tb        testing.TB
	mu        sync.Mutex
	processes []*Process
}

// NewCluster returns an empty cluster in a temporary directory, and closes it when the test ends.
func NewCluster(tb testing.TB) *Cluster {
	tb.Helper()
	dir, err := os.MkdirTemp("", "paceline-e2e-") // the name of tb.TempDir is too long for sockets
	must(tb, err)
	return NewClusterIn(tb, dir)
}

// NewClusterIn is [NewCluster] with a directory, which the cluster takes over.
func NewClusterIn(tb testing.TB, dir string) *Cluster {
	tb.Helper()
	c := &Cluster{Dir: dir, Outside: egress.Start(), LogLines: 6, tb: tb}
	tb.Cleanup(c.Close)

	must(tb, os.Chmod(dir, 0o711)) // the instances' user passes through it
	return c
}

// Log returns the path of a process's log.
func (c *Cluster) Log(name string) string { return filepath.Join(c.Dir, name+".log") }

// noPressureWarnings keeps the load of other tests out of a cluster's status. A test of these warnings passes the flag.
const noPressureWarnings = "PACELINE_PRESSURE_AFTER=0"

// AllowUnconfined lets a node start processes although its data is in a temporary directory, which Landlock cannot protect.
// It is a variable, because older releases refuse an unknown flag.
const AllowUnconfined = "PACELINE_ALLOW_UNCONFINED=true"

// Start runs a program until the cluster is closed. Without an environment of its own, it gets [Environment].
func (c *Cluster) Start(name string, cmd *exec.Cmd) *Process {
	c.tb.Helper()
	if cmd.Env == nil {
		cmd.Env = Environment()
	}
	cmd.Env = slices.Concat(cmd.Env, c.Outside.Environment(), []string{noPressureWarnings, AllowUnconfined})

	p, err := Start(cmd, c.Log(name))
	must(c.tb, err)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.processes = append(c.processes, p)
	return p
}

// Close kills all processes, then the instances, and removes the files.
// If the test has failed, it keeps the files and prints the end of each log.
func (c *Cluster) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, p := range c.processes {
		if err := p.Kill(); err != nil {
			c.tb.Error(err)
		}
	}
	c.Outside.Close()

	entries, _ := os.ReadDir(c.Dir) // it is gone if this is the second call
	for _, entry := range entries {
		KillInstances(filepath.Join(c.Dir, entry.Name()))
	}

	if c.tb.Failed() {
		c.printLogs(entries)
	} else if err := removeAll(c.Dir); err != nil {
		c.tb.Logf("files are left: %v", err)
	}
}

func (c *Cluster) printLogs(entries []fs.DirEntry) {
	c.tb.Logf("the logs and data of the nodes are kept in %s", c.Dir)
	for _, entry := range entries {
		if strings.HasSuffix(entry.Name(), ".log") {
			c.tb.Logf("the end of %s:\n%s", entry.Name(), Tail(filepath.Join(c.Dir, entry.Name()), c.LogLines))
		}
	}
}

// removeAll also removes read-only directories, such as unpacked artifacts.
func removeAll(dir string) error {
	if os.RemoveAll(dir) == nil {
		return nil
	}

	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			_ = os.Chmod(path, 0o700)
		}
		return nil
	})
	return os.RemoveAll(dir)
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

//go:build linux

package e2e_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// node is one agent: where it listens, where its data is, and its process.
type node struct {
	f          *fleet
	name, zone string
	ip, dir    string
	ns         string   // network namespace, "" for the one of the test
	public     string   // address of the API where it is not on ip
	flags      []string // in addition to the fleet's
	argv       []string // in place of all of them
	binary     string   // replaces the binary under test
	under      []string // a program that becomes the agent, such as prlimit

	process *harness.Process // the latest run
	http    *http.Client
	conn    atomic.Pointer[client.Client] // the load goes on while a node moves
}

func (n *node) api() string {
	if n.public != "" {
		return n.public
	}
	return harness.OnIP(n.ip).API()
}
func (n *node) peer() string    { return harness.OnIP(n.ip).Peer() }
func (n *node) gossip() string  { return harness.OnIP(n.ip).Gossip() }
func (n *node) traffic() string { return harness.OnIP(n.ip).Traffic() }
func (n *node) dns() string     { return harness.OnIP(n.ip).DNS() }
func (n *node) log() string     { return n.f.host.Log(n.name) }

func (n *node) args() []string {
	if n.argv != nil {
		return n.argv
	}
	args := harness.AgentArgs(n.name, n.dir, harness.OnIP(n.ip),
		"--zone", n.zone, "--bootstrap-expect", fmt.Sprint(n.f.expect), "--join", n.f.joins(),
		"--evaluation-interval", "1s", "--log-format", "text", "--log-level", "info",
		"--raft-log-store", n.store(), "--open-api",
	)
	return append(append(args, n.f.flags...), n.flags...)
}

// store is the store of the node's Raft log: that of the fleet's flags, or the default.
// One node has the other store, so that faults meet both.
func (n *node) store() string {
	for i, flag := range n.f.flags {
		if flag == "--raft-log-store" {
			return n.f.flags[i+1]
		}
	}
	if n.name == "n2" {
		return "boltdb"
	}
	return "wal"
}

// start runs the node's process.
func (n *node) start() {
	n.f.t.Helper()
	must(n.f.t, os.MkdirAll(n.dir, 0o755))

	argv := slices.Concat(n.under, []string{cmp.Or(n.binary, os.Getenv(binEnv))}, n.args())
	if n.ns != "" { // "ip netns exec" becomes the agent, with the same pid
		argv = append([]string{"ip", "netns", "exec", n.ns}, argv...)
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // as a service manager starts it

	n.process = n.f.host.Start(n.name, cmd)
	must(n.f.t, n.connect())
}

// environment is that of the tests without settings of Paceline, and with a proxy that refuses HTTPS to the internet.
func environment() []string { return append(harness.Environment(), outside.Environment()...) }

// connect makes a client for this node alone.
func (n *node) connect() error {
	if n.http == nil {
		n.http = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}
	}
	c, err := client.New(client.Config{Endpoints: []string{n.api()}, HTTP: n.http, UserAgent: "paceline-e2e"})
	n.conn.Store(c)
	return err
}

// cli is the client for this node alone.
func (n *node) cli() *client.Client { return n.conn.Load() }

func (n *node) runs() bool { return n.process.Running() }

func (n *node) signal(sig syscall.Signal) {
	n.f.t.Helper()
	must(n.f.t, n.process.Signal(sig))
}

// stop sends a signal and waits until the process is gone.
func (n *node) stop(sig syscall.Signal) {
	n.f.t.Helper()
	n.signal(sig)
	n.gone()
}

func (n *node) kill() { n.f.t.Helper(); n.stop(syscall.SIGKILL) }
func (n *node) term() { n.f.t.Helper(); n.stop(syscall.SIGTERM) }

// gone waits until the process has ended by itself, and returns its status.
func (n *node) gone() int {
	n.f.t.Helper()
	must(n.f.t, n.process.Wait(exitDeadline))
	return n.process.ExitCode()
}

// end ends the process for good, in whatever state it is.
func (n *node) end() {
	if n.http != nil {
		n.http.CloseIdleConnections()
	}
	if err := n.process.Kill(); err != nil {
		n.f.t.Error(err)
	}
}

// ctx bounds one request.
func (n *node) ctx(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(n.f.t.Context(), d)
}

func (n *node) status() (*client.ClusterStatus, error) {
	ctx, cancel := n.ctx(2 * time.Second)
	defer cancel()
	return n.cli().Cluster(ctx, client.Once())
}

// ready asks the node whether it is, and why not.
func (n *node) ready() error {
	ctx, cancel := n.ctx(2 * time.Second)
	defer cancel()
	_, err := n.cli().Raw(ctx, http.MethodGet, "/readyz?verbose=true", nil, client.Once())
	return err
}

// fresh asks the node for a strong read: it must have all that is committed.
func (n *node) fresh() error {
	ctx, cancel := n.ctx(2 * time.Second)
	defer cancel()
	_, err := n.cli().ListTemplates(ctx, client.Once(), client.WithConsistency(client.Strong), client.WithLimit(1))
	return err
}

func (n *node) snapshot() ([]byte, error) {
	ctx, cancel := n.ctx(10 * time.Second)
	defer cancel()
	return readAll(n.cli().SaveSnapshot(ctx))
}

// tail returns the last lines of the node's log.
func (n *node) tail(lines int) string { return harness.Tail(n.log(), lines) }

// says waits until the node's log holds a text.
func (n *node) says(text string) {
	n.f.t.Helper()
	eventually(n.f.t, settleDeadline, fmt.Sprintf("%q in the log of %s", text, n.name), func() error {
		b, err := os.ReadFile(n.log())
		if err == nil && !strings.Contains(string(b), text) {
			err = errors.New("it is not there")
		}
		return err
	})
}

// anySays waits until some node has logged a text.
func (f *fleet) anySays(text string) {
	f.t.Helper()
	eventually(f.t, settleDeadline, fmt.Sprintf("%q in a log", text), func() error {
		for _, n := range f.nodes {
			if b, err := os.ReadFile(n.log()); err == nil && strings.Contains(string(b), text) {
				return nil
			}
		}
		return errors.New("it is not there")
	})
}

// record is what the process driver keeps of an instance.
type record = harness.Instance

func (n *node) records() []record { return harness.Instances(n.dir) }

func isInstance(pid int, id string) bool { return record{ID: id, PID: pid}.Running() }

// endInstances kills what the node left running.
func (n *node) endInstances() { harness.KillInstances(n.dir) }

// paceline runs the binary to its end and returns what it printed.
func paceline(ctx context.Context, args ...string) (out string, code int) {
	ctx, cancel := context.WithTimeout(ctx, 3*exitDeadline) // some wait for the end of an update
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Getenv(binEnv), args...)
	cmd.Env = environment()
	b, err := cmd.CombinedOutput()
	if err != nil && cmd.ProcessState == nil {
		return err.Error(), -1
	}
	return string(b), cmd.ProcessState.ExitCode()
}

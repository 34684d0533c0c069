//go:build linux

package e2e_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
	"github.com/pacelinehq/paceline/scaling/pool/provider/local"
)

// unconfirmedDeadline is for a machine whose creation was not confirmed: it is given up only when that call cannot be running.
const unconfirmedDeadline = 3 * provider.CallTimeout

// pooled is a fleet with the pool "workers", whose machines are local agents.
type pooled struct {
	*fleet
	c *client.Client
}

// poolWrapper is the nodes' --pool-command. It records each call, and lets a test put shell commands in the place of one.
const poolWrapper = `#!/bin/sh
cd %q
real() { pool/pool.sh "$@"; }
echo "$1 ${PACELINE_MACHINE-}" >>calls
if [ -f "$1.sh" ]; then . "./$1.sh"; else real "$1"; fi
`

// startPooled starts a fleet with a provider. The nodes are too small for the instances of [pooled.demand].
func startPooled(t *testing.T, f *fleet, bridge local.Bridge) *pooled {
	t.Helper()
	script, err := local.Install(local.Options{
		Dir: filepath.Join(f.dir, "pool"), Binary: os.Getenv(binEnv), Flags: []string{"--open-api", "--log-format", "text"}, Bridge: bridge,
	})
	must(t, err)

	p := &pooled{fleet: f}
	p.write("provider", fmt.Sprintf(poolWrapper, f.dir))
	key := filepath.Join(f.dir, "cluster.key")
	if out, code := paceline(t.Context(), "keygen", key); code != 0 {
		t.Fatal(out)
	}

	t.Cleanup(func() {
		for _, n := range f.nodes {
			n.end()
		}
		must(t, script.Stop())
	})
	f.flags = append(f.flags, "--cluster-key-file", key, "--pool-command", filepath.Join(f.dir, "provider"), "--cpu", "0.5", "--allow-artifacts")
	f.startAll()
	f.whole()
	p.c = f.any()
	return p
}

func (p *pooled) write(name, text string) {
	path := filepath.Join(p.dir, name)
	must(p.t, os.WriteFile(path+".new", []byte(text), 0o700))
	must(p.t, os.Rename(path+".new", path))
}

// replace runs shell commands in the place of a verb, until the returned function is called.
func (p *pooled) replace(verb, commands string) (restore func()) {
	p.write(verb+".sh", commands)
	return func() { must(p.t, os.Remove(filepath.Join(p.dir, verb+".sh"))) }
}

func (p *pooled) putPool(minNodes int) {
	p.t.Helper()
	eventually(p.t, settleDeadline, "the pool", func() error {
		_, err := p.c.PutPool(p.t.Context(), fsm.NodePool{
			Name: "workers", Provider: "command", Min: minNodes, Max: 2, Zones: []string{"x", "y"}, Labels: map[string]string{"tier": "no: 010"},
			Resources: fsm.Resources{CPU: 1, MemoryMiB: 512}, RemoveAfter: fsm.Duration(time.Second), JoinTimeout: fsm.Duration(time.Minute),
		})
		return err
	})
}

// demand asks for instances that each need a node of the pool.
func (p *pooled) demand(instances int) {
	p.t.Helper()
	_, err := p.c.PutTemplate(p.t.Context(), fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand, Resources: fsm.Resources{CPU: 1}})
	must(p.t, err)

	_, err = p.c.PutGroup(p.t.Context(), fsm.Group{
		Name: "web", Template: "web", MinSize: instances, MaxSize: max(instances, 1), Desired: instances, NodeLabels: map[string]string{"tier": "no: 010"},
	})
	must(p.t, err)
	_, err = p.c.ScaleGroup(p.t.Context(), "web", client.ScaleRequest{Desired: instances})
	must(p.t, err)
}

func (p *pooled) awaitPool(within time.Duration, what string, isRight func(*client.Pool) bool) {
	p.t.Helper()
	eventually(p.t, within, what, func() error {
		pool, err := p.c.GetPool(p.t.Context(), "workers")
		if err == nil && !isRight(pool) {
			err = fmt.Errorf("the pool is %+v", pool)
		}
		return err
	})
}

// awaitSize waits until the pool, the provider and the cluster's list of nodes agree on a size.
func (p *pooled) awaitSize(within time.Duration, nodes int) {
	p.t.Helper()
	p.awaitPool(within, fmt.Sprintf("%d nodes", nodes), func(pool *client.Pool) bool { return pool.Counts == client.PoolCounts{Nodes: nodes} })
	p.expectMachines(nodes)
}

func (p *pooled) expectMachines(want int) {
	p.t.Helper()
	eventually(p.t, settleDeadline, fmt.Sprintf("%d machines", want), func() error {
		nodes, err := p.c.ListNodes(p.t.Context())
		if err != nil {
			return err
		}

		machines, _ := filepath.Glob(filepath.Join(p.dir, "pool/machines/*/tags"))
		agents := p.processesWith("LOCAL_POOL_AGENT=")
		if len(machines) != want || agents != want || len(nodes.Items) != len(p.nodes)+want {
			return fmt.Errorf("%d machines, %d agents, and %d nodes in all", len(machines), agents, len(nodes.Items))
		}
		return nil
	})
}

// processesWith counts the processes in which a variable names a machine's directory.
func (p *pooled) processesWith(variable string) (count int) {
	files, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, file := range files {
		env, _ := os.ReadFile(file) // it may have exited
		if bytes.Contains(env, []byte(variable+filepath.Join(p.dir, "pool/machines"))) {
			count++
		}
	}
	return count
}

func (p *pooled) awaitInstances(want int) {
	p.t.Helper()
	eventually(p.t, 2*settleDeadline, fmt.Sprintf("%d instances on the pool's machines", want), func() error {
		if got := p.processesWith("PACELINE_DIR="); got != want {
			return fmt.Errorf("there are %d", got)
		}
		return nil
	})
}

// calls counts the provider's calls of a verb.
func (p *pooled) calls(verb string) int {
	text, _ := os.ReadFile(filepath.Join(p.dir, "calls")) // there may be none yet
	return strings.Count(string(text), verb+" ")
}

func (p *pooled) awaitFile(name string) {
	p.t.Helper()
	eventually(p.t, 2*settleDeadline, "the file "+name, func() error {
		_, err := os.Stat(filepath.Join(p.dir, name))
		return err
	})
}

func (p *pooled) growAndShrink() {
	p.putPool(0)
	p.demand(2)
	p.awaitSize(2*settleDeadline, 2)
	p.awaitInstances(2)

	p.demand(0)
	p.awaitSize(4*settleDeadline, 0)
	p.awaitInstances(0)
	if n := p.calls("create"); n != 2 {
		p.t.Errorf("%d machines were created for 2 instances", n)
	}
}

func TestPoolGrowsAndShrinks(t *testing.T) {
	t.Parallel()
	inCI(t)
	startPooled(t, newFleet(t, 1), local.Bridge{}).growAndShrink()
}

func TestPoolInNamespaces(t *testing.T) {
	t.Parallel()
	full(t)
	f := newFleet(t, 3, "--open-api=container")
	w := wire(t, f)
	startPooled(t, f, local.Bridge{Name: "br0", Netns: w.ns("sw"), Subnet: w.subnet}).growAndShrink()
}

// The leader dies in the middle of a create that has acted, and the next one in a delete that has not.
func TestPoolSurvivesItsLeaders(t *testing.T) {
	t.Parallel()
	full(t)
	p := startPooled(t, newFleet(t, 3), local.Bridge{})

	restore := p.replace("create", "real create; touch creating; sleep 600")
	p.putPool(1)
	p.awaitFile("creating")
	restore()
	first := p.leader()
	first.kill()
	p.awaitSize(2*settleDeadline, 1)

	first.start()
	eventually(t, settleDeadline, "the first leader to be back", first.ready)
	restore = p.replace("delete", "touch deleting; sleep 600")
	p.putPool(0)
	p.awaitFile("deleting")
	restore()
	p.leader().kill()

	p.awaitSize(unconfirmedDeadline, 0)
	if n := p.calls("create"); n != 1 {
		t.Errorf("%d machines were created, want 1", n)
	}
}

func TestPoolWithACreateThatActsAndFails(t *testing.T) {
	t.Parallel()
	full(t)
	p := startPooled(t, newFleet(t, 1), local.Bridge{})

	p.replace("create", "rm create.sh; real create; echo gateway timeout >&2; exit 1")
	p.putPool(1)
	p.awaitSize(unconfirmedDeadline, 1)

	p.putPool(0)
	p.awaitSize(unconfirmedDeadline, 0)
}

// A list that cannot be read must not confirm a deletion, here of a machine that delete has left running.
func TestPoolWithAGarbageList(t *testing.T) {
	t.Parallel()
	full(t)
	p := startPooled(t, newFleet(t, 1), local.Bridge{})
	p.putPool(1)
	p.awaitSize(2*settleDeadline, 1)

	restoreList := p.replace("list", "echo '<html>Bad Gateway</html>'")
	restoreDelete := p.replace("delete", "touch deleting")
	p.putPool(0)
	p.awaitFile("deleting")

	lists := p.calls("list")
	p.awaitPool(unconfirmedDeadline, "two failed lists, and a machine that still counts", func(pool *client.Pool) bool {
		return p.calls("list") >= lists+2 && strings.Contains(pool.Status.ProviderError, "Bad Gateway") && pool.Counts.Leaving == 1
	})

	restoreList()
	restoreDelete()
	p.awaitSize(unconfirmedDeadline, 0)
}

func TestPoolDeletedWithNodes(t *testing.T) {
	t.Parallel()
	full(t)
	p := startPooled(t, newFleet(t, 3), local.Bridge{})
	p.putPool(2)
	p.awaitSize(2*settleDeadline, 2)

	if out, code := paceline(t.Context(), "pool", "delete", "workers", "-e", p.nodes[0].api()); code != 0 {
		t.Fatal(out)
	}
	eventually(t, 4*settleDeadline, "the pool to be gone", func() error {
		pools, err := p.c.ListPools(t.Context())
		if err == nil && len(pools.Items) > 0 {
			err = fmt.Errorf("it is %+v", pools.Items[0])
		}
		return err
	})
	p.expectMachines(0)
}

// The machines of a local cluster stop with it, come back with it, and do not survive even its SIGKILL.
func TestPoolOfDev(t *testing.T) {
	t.Parallel()
	full(t)
	alone(t, within+`
agents() { [ "$(grep -lsz ^LOCAL_POOL_AGENT= /proc/[0-9]*/environ | wc -l)" = "$1" ]; }
ready() { [ "$(paceline node list -o json | grep -c '"state": *"ready"')" = 4 ] && agents 1; }
paceline dev --data-dir data & dev=$!
until_ok paceline pool create workers --provider command --min 1 --max 1 --cpu 1 --memory 512
until_ok ready
kill $dev; wait $dev
agents 0

paceline dev --data-dir data & dev=$!
until_ok ready
kill -KILL $dev; wait $dev || :
until_ok agents 0`)
}

func TestPoolDemo(t *testing.T) {
	full(t)
	t.Log(alone(t, "paceline demo fleet"))
}

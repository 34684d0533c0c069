package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/monitoring/audit"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// How a supervisor and an operator behave.
const (
	restartDelay = time.Second
	stopTimeout  = 10 * time.Second
	// endTimeout is how long the end of a process may take before it counts as
	// hung.
	endTimeout = 40 * time.Second
)

// machine is one simulated host. Its disk and its instances outlive the node
// process that runs on it.
//
//	down ──up──► running ──crash, power failure, stop──► down
//	               └──ends by itself──► down ──supervisor──► running
type machine struct {
	w        *World
	num      int
	name     string
	nonVoter bool
	disk     *Disk
	secrets  *cluster.Keys
	driver   *fake.Driver
	// laterPeers are the gossip addresses that it joins besides the founders' first ones, which may all be gone.
	laterPeers []string
	// lifecycle is held while the process is started or ended. It is a channel
	// because virtual time stands still while a goroutine waits for a mutex.
	lifecycle chan struct{}
	// isAgentFrozen says that the cuts of its network spare the ports of its instances.
	isAgentFrozen atomic.Bool

	mu             sync.Mutex
	ip             string
	addressChanges int // how often it got another address
	starts         int
	epoch          int // counts starts and ends of the process
	proc           *node.Node
	stopping       bool // the process was told to stop
	retired        bool // removed from the cluster: it stays down

	keyCache sync.Map // for a planted bug
	problems sync.Map // for a planted bug: all that the node has reported
}

// addMachine adds a machine whose node process does not run yet.
func (w *World) addMachine(nonVoter bool) *machine {
	return w.addMachineWith(func(m *machine) { m.nonVoter = nonVoter })
}

// addMachineWith adds a machine that prepare has changed before anybody else sees it.
func (w *World) addMachineWith(prepare func(*machine)) *machine {
	w.mu.Lock()
	defer w.mu.Unlock()

	num := len(w.machines) + 1
	m := &machine{
		w: w, num: num, name: fmt.Sprintf("n%d", num), disk: NewDisk(),
		lifecycle: make(chan struct{}, 1), ip: fmt.Sprintf("10.0.0.%d", num),
	}
	m.secrets = &cluster.Keys{Own: peer.NewSecret(), Secret: w.clusterKey, Shared: true}
	m.secrets.Save = func(newest cluster.ClusterKey) error { // a node does so once at a time, and none runs when the next starts
		m.secrets.ClusterKey = newest
		return nil
	}
	m.driver = fake.New(driverName, fake.Hooks{Start: m.recordLaunch, Check: w.checkHealth, IgnoresStop: w.volumes.stopsSlowly})
	m.disk.Observe(func(l *raft.Log) { w.checker.journal.Add(m.name, l) })
	m.disk.Plant(w.opt.Bug)
	w.chooseValuesOnDisk(m.disk)

	prepare(m)
	w.machines = append(w.machines, m)
	return m
}

// process returns the running node's cluster, or nil, and the epoch of its
// process.
func (m *machine) process() (*cluster.Cluster, int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.proc == nil {
		return nil, m.epoch
	}
	return m.proc.Cluster(), m.epoch
}

// trail returns the audit trail of the machine's node, or nil while none runs.
func (m *machine) trail() *audit.Trail {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.proc == nil {
		return nil
	}
	return m.proc.Audit()
}

// isRunning reports whether the process of an epoch still runs and was not told
// to stop.
func (m *machine) isRunning(epoch int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.epoch == epoch && m.proc != nil && !m.stopping
}

// addr returns the machine's current IP address.
func (m *machine) addr() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ip
}

func (m *machine) isRetired() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.retired
}

// lock takes the right to start or end the process.
func (m *machine) lock() (release func()) {
	m.lifecycle <- struct{}{}
	return func() { <-m.lifecycle }
}

// start starts the node process, unless it runs or the machine is retired. On a failed disk, a supervisor would try until that works.
func (m *machine) start(ctx context.Context) {
	for m.disk.hasFailed() {
		if pause(ctx, restartDelay) != nil {
			return
		}
	}

	defer m.lock()()
	m.mu.Lock()
	if m.proc != nil || m.retired {
		m.mu.Unlock()
		return
	}
	m.epoch++
	epoch, ip := m.epoch, m.ip
	m.mu.Unlock()
	m.driver.Reopen()
	cfg := m.config(ip)
	env := node.Environment{
		Network: m.w.net.Host(ip), Storage: m.disk, OpenStore: m.disk.OpenStore, Drivers: []driver.Driver{&crashableDriver{Driver: m.driver, m: m, epoch: epoch}},
		AuditDir: filepath.Join(m.w.dir, m.name), NoAPI: true, Clock: m.clock, Timing: timing, Wrap: m.wrap, WrapStore: m.wrapStore, Keys: m.secrets,
		ProbeDisk: m.disk.Probe, VolumeDir: m.volumeDir(), LostLogDir: filepath.Join(m.w.dir, m.name+".lost"), Witness: m, Activity: m.activity,
	}
	if m.w.badDisks != nil {
		m.w.badDisks.customize(m, &env)
	}
	if m.w.customize != nil {
		m.w.customize(m, &cfg, &env)
	}

	n, err := node.New(cfg, env)
	if err == nil {
		err = n.Start(ctx)
	}
	if err != nil {
		m.w.violate("liveness", "node %s could not start: %v", m.name, err)
		return
	}
	m.mu.Lock()
	m.proc, m.stopping = n, false
	m.starts++
	m.mu.Unlock()
	m.w.log.add(m.name, fmt.Sprintf("started at %s", ip))
	m.w.supervisors.Go(func() { m.supervise(ctx, n, epoch) })
}

// serves reports whether the machine has a node that has begun its work, as the API requires for a request. The caller holds m.mu.
func (m *machine) serves() bool { return m.proc != nil && m.proc.HasStarted() }

// wrongClock is how far the first machine's clock is ahead.
const wrongClock = 10 * 365 * 24 * time.Hour

// clock returns the time of the machine's clock. The clock of the first machine
// is wrong in every run.
func (m *machine) clock() time.Time {
	if m.num == 1 || m.w.opt.Bug == BugWrongClocks {
		return time.Now().Add(wrongClock)
	}
	return time.Now()
}

// config returns the node's configuration at an IP address.
func (m *machine) config(ip string) config.Config {
	var join []string
	for k := range m.w.opt.Nodes {
		join = append(join, fmt.Sprintf("10.0.0.%d:7702", k+1))
	}
	return config.Config{
		Name: m.name, Zone: fmt.Sprintf("z%d", m.num%3), DataDir: "/sim", InstanceAddress: ip,
		APIAddr: ip + ":7700", PeerAddr: ip + ":7701", GossipAddr: ip + ":7702", Insecure: true,
		BootstrapExpect: m.w.opt.Nodes, Join: append(join, m.laterPeers...), NonVoter: m.nonVoter, CPU: 64, MemoryMiB: 64 << 10,
		EvaluationInterval: evaluationInterval, Version: "sim",
		Logger: slog.New(&logHandler{log: m.w.log, node: m.name}),
	}.WithDefaults()
}

// supervise waits until a process ends by itself and starts the next one, as a
// service manager does.
func (m *machine) supervise(ctx context.Context, n *node.Node, epoch int) {
	var why error
	select {
	case <-n.Cluster().Done():
		why = n.Cluster().Err()
	case why = <-n.Failed():
	case <-ctx.Done():
		return
	}
	if !m.isRunning(epoch) {
		return
	}
	m.w.log.add(m.name, fmt.Sprintf("the process ended by itself: %v", why))
	if !isInstalledByHand(m.name) && m.w.committedState().IsCondemned(m.name) {
		m.setRetired(true) // its pool has removed it
	}
	if !m.isRetired() && !errors.Is(why, cluster.ErrRestart) {
		m.w.violate("liveness", "node %s ended by itself: %v", m.name, why)
	}
	m.crash(false)
	if pause(ctx, restartDelay) == nil {
		m.start(ctx)
	}
}

// sameProcess reports whether no process has started or ended since an epoch.
func (m *machine) sameProcess(epoch int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.epoch == epoch
}

// crash ends the process at once. With power it is a power failure of the
// machine, which ends its instances as well.
func (m *machine) crash(power bool) {
	defer m.lock()()
	m.mu.Lock()
	n, ip := m.proc, m.ip
	m.proc = nil
	m.epoch++
	m.mu.Unlock()
	if n != nil {
		m.w.net.Crash(ip, power)
		m.disk.Crash()
	}
	if power {
		m.w.database.cutPower(m)
		m.driver.EndAll()
	}
	if n != nil {
		m.mustReturn("Kill", n.Kill)
	}
}

// mustReturn runs a function that ends the process. If it hangs, the whole run is
// aborted, because a simulated process cannot be killed.
func (m *machine) mustReturn(what string, end func()) {
	late := time.AfterFunc(endTimeout, func() {
		m.w.violate("a process ends", "%s of node %s has not returned after %s", what, m.name, endTimeout)
		m.w.abort()
	})
	defer late.Stop()
	end()
}

// stop shuts the process down gracefully.
func (m *machine) stop() {
	defer m.lock()()
	m.mu.Lock()
	n := m.proc
	m.stopping = n != nil
	m.mu.Unlock()
	if n == nil {
		return
	}
	m.disk.Resume()
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	m.mustReturn("Stop", func() {
		if err := n.Stop(ctx); err != nil {
			m.w.log.add(m.name, fmt.Sprintf("stopping: %v", err))
		}
	})
	m.mu.Lock()
	m.proc = nil
	m.epoch++
	m.mu.Unlock()
}

// renumber gives the machine another IP address, which its next process uses.
func (m *machine) renumber() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.addressChanges++
	m.ip = fmt.Sprintf("10.0.%d.%d", m.addressChanges, m.num)
}

// setRetired decides whether the machine may start its process again.
func (m *machine) setRetired(retired bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.retired = retired
}

//go:build linux

package volumemove_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/volumes"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
	"github.com/pacelinehq/paceline/volumes/volumemove"
)

const (
	group  = "db"
	source = "n1"
	target = "n2"
)

var errUnreachable = fsm.Errorf(fsm.Unavailable, "", "", "the connection was lost")

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func sleep(d time.Duration) {
	synctest.Sleep(d)
}

// world is two nodes with real managers and directories, one state, and a database that appends to a ledger.
// It runs in virtual time.
type world struct {
	t     *testing.T
	state *fsmtest.Cluster
	dir   string
	// onStep is called before and after each call and proposal of a move. An error takes the place of its result.
	onStep func(step string) error
	// prefetch is the outcome of fetching the program.
	prefetch func() error
	// stopTime is how long the database takes to stop.
	stopTime time.Duration
	// free is the target's free space. stray says that a process which no row shows uses the source's volume.
	free  atomic.Int64
	stray atomic.Bool
	work  sync.WaitGroup

	mu          sync.Mutex
	nodes       map[string]*process
	incarnation uint64
	// runsOn is the node of the database; empty while it is stopped.
	runsOn   string
	ledger   string
	launches int
	downtime time.Duration
}

// process is one life of a node.
type process struct {
	*fsmtest.Cluster
	driver.Driver
	w        *world
	name     string
	life     context.Context
	kill     context.CancelFunc
	ended    chan struct{}
	handlers map[string]func(context.Context, []byte) ([]byte, error)
	manager  *volumes.Manager
}

func inWorld(t *testing.T, test func(w *world)) {
	dir, err := os.MkdirTemp("/dev/shm", "volumemove") // syncing costs nothing there
	if err != nil {
		dir = t.TempDir()
	}
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })

	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t: t, state: fsmtest.New(), dir: dir, nodes: map[string]*process{}, stopTime: time.Second,
			onStep: func(string) error { return nil }, prefetch: func() error { return nil },
		}
		w.free.Store(1 << 40)
		t.Cleanup(w.work.Wait)

		template := fsm.Template{Name: group, Driver: "process", Command: fsm.SampleCommand, Volumes: []fsm.VolumeMount{{Name: "data"}, {Name: "wal"}}}
		w.state.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		w.state.Must(fsm.PutTemplate{Template: template}, fsm.PutGroup{Group: fsm.Group{Name: group, Template: group, MaxSize: 1}})
		w.start(source)
		w.start(target)

		w.work.Go(func() { w.runDatabase(t.Context()) })
		sleep(2 * time.Second)
		test(w)
	})
}

func (w *world) set() *fsm.VolumeSet {
	vs, _ := w.state.State().VolumeSets.Get(group)
	return vs
}

func (w *world) store(node string) *volumes.Store {
	return volumes.NewStore(filepath.Join(w.dir, node))
}

func (w *world) node(name string) *process {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.nodes[name]
}

// start starts a process of a node, after the end of the one before.
func (w *world) start(name string) {
	if old := w.node(name); old != nil {
		<-old.ended
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	w.incarnation++
	p := &process{Cluster: w.state, w: w, name: name, ended: make(chan struct{}), handlers: map[string]func(context.Context, []byte) ([]byte, error){}}
	p.life, p.kill = context.WithCancel(w.t.Context())
	p.manager = volumes.NewManager(volumes.Config{
		Node: name, Incarnation: w.incarnation, Cluster: w.state, Store: w.store(name), Drivers: []driver.Driver{p},
		Prefetch: func(context.Context, string, fsm.Release) error { return w.prefetch() },
	})
	free := func() (volumecopy.Space, error) { return volumecopy.Space{Bytes: w.free.Load(), Inodes: 1 << 40}, nil }
	mover := volumemove.New(volumemove.Config{Node: name, Cluster: p, Volumes: p.manager, Free: free})
	w.nodes[name] = p

	row := fsm.Node{Name: name, Incarnation: w.incarnation, Drivers: []string{"process"}, API: "127.0.0.1:1", Resources: fsm.Resources{CPU: 1, MemoryMiB: 1024}}
	registered := w.state.Must(fsm.RegisterNode{Node: row}).Index
	w.work.Go(func() {
		for range w.state.Watch(p.life, registered-1) {
			p.manager.Reconcile()
			mover.Reconcile()
		}
		mover.Close()
		p.manager.Close()
		close(p.ended)
	})
}

// crash kills a node's process at once, and starts another later. The database outlives it.
func (w *world) crash(name string, outage time.Duration) {
	w.node(name).kill()
	w.work.Go(func() {
		const detection = 3 * time.Second
		time.Sleep(min(outage, detection)) //archtest:ok virtual time
		if outage > detection {
			n, _ := w.state.State().Nodes.Get(name)
			w.state.Must(fsm.NodeDown{Node: name, Incarnation: n.Incarnation, Term: fsmtest.Term})
			time.Sleep(outage - detection) //archtest:ok virtual time
		}
		w.start(name)
	})
}

func (p *process) Name() string { return "process" }

func (p *process) VolumeOwner() (uid, gid int, ok bool) { return os.Geteuid(), os.Getegid(), true }

func (p *process) VolumeUsers(context.Context, string, []driver.Volume) ([]string, error) {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()

	if p.w.runsOn == p.name || (p.name == source && p.w.stray.Load()) {
		return []string{"process 42"}, nil
	}
	return nil, nil
}

func (p *process) Handle(method string, h func(context.Context, []byte) ([]byte, error)) {
	p.handlers[method] = h
}

// step runs an action of a move between two points at which a test can interfere.
func (p *process) step(name string, action func() error) error {
	if err := errors.Join(p.w.onStep(p.name+" sends "+name), p.life.Err()); err != nil {
		return err
	}

	err := action()
	if err := errors.Join(p.w.onStep(p.name+" has sent "+name), p.life.Err()); err != nil {
		return err
	}
	return err
}

func (p *process) Propose(ctx context.Context, c fsm.Command) (result fsm.Result, err error) {
	return result, p.step(c.Name(), func() error {
		_, err := p.Cluster.Propose(ctx, c)
		return err
	})
}

func (p *process) CallFiles(ctx context.Context, node, method string, request []byte) (response []byte, err error) {
	name := method
	if strings.Contains(string(request), `"final":true`) {
		name = "final " + method
	}

	err = p.step(name, func() error {
		other := p.w.node(node)
		if other.life.Err() != nil {
			return errUnreachable
		}

		response, err = other.handlers[method](ctx, request)
		if other.life.Err() != nil {
			return errUnreachable
		}
		return err
	})
	return response, err
}

// runDatabase plays the reconciler, the agents and the program.
func (w *world) runDatabase(ctx context.Context) {
	const tick = 250 * time.Millisecond
	for ctx.Err() == nil {
		instances, _ := w.state.State().VolumeUsers(group)
		switch {
		case len(instances) == 0:
			w.launch()
		case w.set().IsFrozen() && w.node(instances[0].Node).life.Err() == nil:
			w.stop(instances[0])
		case instances[0].State == fsm.Planned, instances[0].State == fsm.Starting:
			w.startInstance(instances[0])
		}
		w.commit()

		time.Sleep(tick) //archtest:ok virtual time
		w.mu.Lock()
		if w.runsOn == "" {
			w.downtime += tick
		}
		w.mu.Unlock()
	}
}

func (w *world) launch() {
	node := w.set().Node
	if node == "" {
		node = source
	}

	w.launches++
	launch := fsm.Launch{ID: fmt.Sprint("i", w.launches), Node: node}
	_, _ = w.state.Propose(context.Background(), fsm.LaunchInstances{Group: group, Term: fsmtest.Term, Launches: []fsm.Launch{launch}})
}

func (w *world) report(node, id string, states ...fsm.InstanceState) {
	n, _ := w.state.State().Nodes.Get(node)
	for _, state := range states {
		report := fsm.InstanceReport{ID: id, State: state, Address: fsmtest.Address, PID: 42, Incarnation: 1}
		_, _ = w.state.Propose(context.Background(), fsm.ReportInstances{Node: node, NodeIncarnation: n.Incarnation, Reports: []fsm.InstanceReport{report}})
	}
}

// startInstance passes the node's gate, and checks that the database finds all that it has committed.
func (w *world) startInstance(i *fsm.Instance) {
	p := w.node(i.Node)
	ctx, cancel := context.WithTimeout(p.life, time.Millisecond)
	defer cancel()
	if p.life.Err() != nil {
		return
	}
	w.report(i.Node, i.ID, fsm.Starting)

	template, _ := w.state.State().TemplateAt(group, i.Version)
	_, release, err := p.manager.Acquire(ctx, i.ID, template, func(error) {})
	if err != nil {
		return
	}
	defer release()
	w.report(i.Node, i.ID, fsm.Running)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.runsOn = i.Node
	for _, file := range w.ledgers() {
		if found, _ := os.ReadFile(file); string(found) != w.ledger {
			w.t.Errorf("the database starts on %s with %d of %d rows", i.Node, len(found), len(w.ledger))
		}
	}
}

func (w *world) stop(i *fsm.Instance) {
	_, _ = w.state.Propose(context.Background(), fsm.StopInstances{Instances: []string{i.ID}, Cause: "test"})
	w.report(i.Node, i.ID, fsm.Stopping)
	time.Sleep(w.stopTime) //archtest:ok virtual time
	w.commit()

	w.mu.Lock()
	w.runsOn = ""
	w.mu.Unlock()
	w.report(i.Node, i.ID, fsm.Stopped)
}

// ledgers needs the mutex.
func (w *world) ledgers() (files []string) {
	for _, v := range w.set().Volumes {
		files = append(files, filepath.Join(w.store(w.runsOn).DataDir(volumes.IdentityOf(group, v)), "ledger"))
	}
	return files
}

func (w *world) commit() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.runsOn == "" {
		return
	}
	if w.set().Node != w.runsOn {
		w.t.Errorf("the database runs on %s, and its volumes are on %s", w.runsOn, w.set().Node)
	}

	w.ledger += "r"
	for _, file := range w.ledgers() {
		_ = os.WriteFile(file, []byte(w.ledger), 0o600)
	}
}

func (w *world) move() {
	w.mu.Lock()
	w.downtime = 0
	w.mu.Unlock()
	w.state.Must(fsm.MoveVolumes{Group: group, To: target})
}

func (w *world) status() (runsOn string, downtime time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.runsOn, w.downtime
}

func (w *world) await(what string, holds func() bool) {
	w.t.Helper()
	for range 3600 {
		if holds() {
			return
		}
		sleep(time.Second)
	}
	w.t.Fatalf("waited in vain for %s; the set is %+v, its move %+v", what, w.set(), w.set().Move)
}

// awaitRunning waits until no move is under way, and the database runs on a node.
func (w *world) awaitRunning(node string) {
	w.t.Helper()
	w.await("the database on "+node, func() bool {
		runsOn, _ := w.status()
		move := w.set().Move
		return runsOn == node && (move == nil || move.Phase == fsm.MoveFailed)
	})
}

// awaitFailure checks the reason of a failed move, and how often it has stopped the database.
func (w *world) awaitFailure(stops int, reason string) {
	w.t.Helper()
	w.awaitRunning(source)
	if m := w.set().Move; m == nil || m.Stops != stops || !strings.Contains(m.Reason, reason) {
		w.t.Fatalf("the move is %+v, want %d stops and %q", m, stops, reason)
	}
}

func (w *world) directories(node string) (states []string) {
	list, err := w.store(node).List()
	must(w.t, err)
	for _, d := range list {
		states = append(states, string(d.State))
	}
	return states
}

func (w *world) progress() client.VolumeProgress {
	view, _ := w.node(target).manager.Volumes(w.t.Context())
	return view.Progress[group]
}

// Package storetest has nodes with stores in one process, for the tests of what uses package store.
package storetest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/aside"
)

// World is a cluster whose nodes have stores. Use it in a bubble of synctest.
type World struct {
	*fsmtest.Cluster
	t        *testing.T
	commands store.Commands
	mu       sync.Mutex
	nodes    map[string]*Node
	boots    uint64
	hidden   sync.Map // responses that take the place of the nodes', by method
	jobs     sync.WaitGroup
	cancel   func()
}

// Node is one of them. It is the cluster as its store sees it.
type Node struct {
	*World
	name     string
	disk     *Disk
	Store    *store.Store
	handlers map[string]func(context.Context, []byte) ([]byte, error)
	alive    context.Context
	stop     func()
	Cut      atomic.Pointer[fsm.State] // the node is cut off, and knows this state only
	Lag      atomic.Pointer[fsm.State] // the node knows this state only, until its next strong read or watch
	Skew     atomic.Int64              // by how many nanoseconds its idea of the cluster's time is ahead
	// Delay, if set, is called before each proposal of the node.
	Delay atomic.Pointer[func(fsm.Command)]
	// Transfer, if set, is called with the size of each request that the node sends, before it arrives.
	Transfer atomic.Pointer[func(bytes int)]
}

// Now implements [store.Cluster].
func (n *Node) Now() time.Time { return n.World.Now().Add(time.Duration(n.Skew.Load())) }

// State is what the node knows.
func (n *Node) State() *fsm.State {
	if st := cmp.Or(n.Cut.Load(), n.Lag.Load()); st != nil {
		return st
	}
	return n.World.State()
}

// Propose fails if the node is cut off.
func (n *Node) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if n.Cut.Load() != nil {
		return fsm.Result{}, fsm.Errorf(fsm.NoLeader, "cluster", "", "cut off")
	}
	if delay := n.Delay.Load(); delay != nil {
		(*delay)(c)
	}
	return n.World.Propose(ctx, c)
}

// Watch ends with ctx if the node is cut off.
func (n *Node) Watch(ctx context.Context, from uint64) iter.Seq2[fsm.ChangeSet, error] {
	n.Lag.Store(nil)
	return func(yield func(fsm.ChangeSet, error) bool) {
		for set, err := range n.World.Watch(ctx, from) {
			if n.Cut.Load() != nil {
				<-ctx.Done()
				return
			}
			if !yield(set, err) {
				return
			}
		}
	}
}

// New returns a cluster of nodes whose leader looks after the shards. Its stores take these commands.
func New(t *testing.T, commands store.Commands, names ...string) *World {
	return NewAt(t, fsm.NewestLevel, commands, names...)
}

// NewAt is [New] for a cluster at a feature level.
func NewAt(t *testing.T, level int, commands store.Commands, names ...string) *World {
	w := &World{Cluster: fsmtest.New(), t: t, commands: commands, nodes: map[string]*Node{}}
	w.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level})
	for _, name := range names {
		w.Start(name, &Disk{})
	}
	ctx, cancel := context.WithCancel(context.Background())
	w.cancel = cancel
	c := sharding.NewCoordinator(w, slog.New(slog.DiscardHandler))
	c.LimitByMemory(w)
	w.jobs.Go(func() { _ = c.Run(ctx, fsmtest.Term) })
	w.jobs.Go(func() { _ = c.ReplaceLostLeaders(w, SilentPeers{})(ctx, fsmtest.Term) })
	w.jobs.Go(func() { w.runReshards(ctx) })
	return w
}

// runReshards runs the leader's job at the first node, and at the next one when that is killed.
func (w *World) runReshards(ctx context.Context) {
	for async.Sleep(ctx, 10*time.Millisecond) {
		nodes := w.Nodes()
		if len(nodes) == 0 {
			continue
		}

		leader := nodes[slices.Min(slices.Collect(maps.Keys(nodes)))]
		term, end := context.WithCancel(ctx)
		stop := context.AfterFunc(leader.alive, end)
		_ = leader.Store.RunReshards(term, fsmtest.Term)
		stop()
		end()
	}
}

// Close ends all nodes.
func (w *World) Close() {
	w.cancel()
	w.jobs.Wait()
	for _, n := range w.Nodes() {
		n.stop()
	}
}

// Nodes returns the nodes that run.
func (w *World) Nodes() map[string]*Node {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.nodes)
}

// Probe implements [sharding.Stores]. A closed store counts as one that does not respond.
func (w *World) Probe(ctx context.Context, node string) (serves, isClosed bool) {
	for _, n := range w.Nodes() {
		return n.Store.Serves(ctx, node), false
	}
	return false, false
}

// IsChecked asks a node whether it has compared its replicas with others since it started.
func (w *World) IsChecked(ctx context.Context, node string) bool {
	n := w.Nodes()[node]
	return n != nil && n.Store.IsChecked(ctx, node)
}

// Hide has every call of a method get a fixed response from now on.
func (w *World) Hide(method, response string) { w.hidden.Store(method, []byte(response)) }

// NodeMemory implements [sharding.MemoryReporter].
func (w *World) NodeMemory(ctx context.Context, s *fsm.State) map[string]sharding.NodeMemory {
	for _, n := range w.Nodes() {
		if n.Cut.Load() == nil {
			return n.Store.NodeMemory(ctx, s)
		}
	}
	return nil
}

// Start begins a process of a node with a disk.
func (w *World) Start(name string, d *Disk) *Node {
	before := w.State().Revision()
	n := w.Boot(name, d)
	w.Until("the store of "+name+" is attached", func() bool {
		st, has := w.State().StoreOn(name)
		return has && st.Since > before // else the last process has attached it
	})
	return n
}

// Boot is [World.Start] that does not wait for the store to open.
func (w *World) Boot(name string, d *Disk) *Node {
	w.mu.Lock()
	w.boots++
	n := &Node{World: w, name: name, disk: d, handlers: map[string]func(context.Context, []byte) ([]byte, error){}}
	boot := w.boots
	w.mu.Unlock()
	w.Must(fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: boot}})
	n.Store = store.New(store.Config{Node: name, Incarnation: boot, Cluster: n, Commands: w.commands, Open: d.Open, Logger: slog.New(slog.DiscardHandler), SpareLog: max(1, d.SpareLog),
		MemoryLimit: d.MemoryLimit, MaxInheritedLimit: d.MaxInheritedLimit, SetAside: d.setAside, SaveCopy: d.SaveCopy,
		LostLogs: func() map[string]uint64 { return d.LostLogs }, Directory: d.Directory, OnErasure: d.OnErasure,
	})
	ctx, cancel := context.WithCancel(context.Background())
	n.alive = ctx
	w.mu.Lock()
	w.nodes[name] = n
	w.mu.Unlock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		n.Store.Run(ctx)
	}()
	n.stop = func() {
		cancel()
		<-done
	}
	return n
}

// Kill ends a node's process, and the cluster learns of it.
func (w *World) Kill(name string) *Disk {
	w.mu.Lock()
	n := w.nodes[name]
	delete(w.nodes, name)
	w.mu.Unlock()
	n.stop()
	row, _ := w.State().Nodes.Get(name)
	w.Must(fsm.NodeDown{Node: name, Incarnation: row.Incarnation, Term: fsmtest.Term})
	return n.disk
}

// CutPower ends all processes at one moment, and returns the disks by node.
func (w *World) CutPower() map[string]*Disk {
	w.mu.Lock()
	nodes := w.nodes
	w.nodes = map[string]*Node{}
	w.mu.Unlock()

	disks := map[string]*Disk{}
	for name, n := range nodes {
		n.stop()
		disks[name] = n.disk
	}
	for name := range nodes {
		row, _ := w.State().Nodes.Get(name)
		w.Must(fsm.NodeDown{Node: name, Incarnation: row.Incarnation, Term: fsmtest.Term})
	}
	return disks
}

// Disk returns the disk that the node was started with.
func (n *Node) Disk() *Disk { return n.disk }

// Until waits until something is true, for a minute.
func (w *World) Until(what string, is func() bool) {
	w.t.Helper()
	for range 6000 {
		if is() {
			return
		}
		time.Sleep(10 * time.Millisecond) //archtest:ok virtual time
	}
	w.t.Fatalf("timed out waiting until %s", what)
}

// Handle implements [store.Cluster].
func (n *Node) Handle(method string, h func(context.Context, []byte) ([]byte, error)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.handlers[method] = h
}

// Call implements [store.Cluster].
func (n *Node) Call(ctx context.Context, to, method string, req []byte) ([]byte, error) {
	n.mu.Lock()
	other, self := n.nodes[to], n.nodes[n.name]
	var handle func(context.Context, []byte) ([]byte, error)
	if other != nil {
		handle = other.handlers[method]
	}
	n.mu.Unlock()
	if handle == nil || self != n || to != n.name && (n.Cut.Load() != nil || other.Cut.Load() != nil) { // it may still be starting
		return nil, store.ErrNotSent
	}
	if other.disk.Refuses != nil && other.disk.Refuses(method) {
		return nil, fsm.Errorf(fsm.NotFound, "method", method, "is unknown")
	}
	if response, isHidden := n.hidden.Load(method); isHidden {
		return response.([]byte), nil
	}
	if transfer := n.Transfer.Load(); transfer != nil {
		(*transfer)(len(req))
	}
	out, err := handle(ctx, req)
	n.mu.Lock()
	defer n.mu.Unlock()
	var answer *fsm.Error
	if n.nodes[to] != other || err != nil && !errors.As(err, &answer) {
		return nil, store.ErrNoAnswer
	}
	return out, err
}

// CallData implements [store.Cluster].
func (n *Node) CallData(ctx context.Context, to, method string, req []byte) ([]byte, error) {
	return n.Call(ctx, to, method, req)
}

// CallFiles implements [store.Cluster].
func (n *Node) CallFiles(ctx context.Context, to, method string, req []byte) ([]byte, error) {
	return n.Call(ctx, to, method, req)
}

// StrongState implements [store.Cluster].
func (n *Node) StrongState(context.Context) (*fsm.State, error) {
	if n.Cut.Load() != nil {
		return nil, fsm.Errorf(fsm.NoLeader, "cluster", "", "cut off")
	}
	n.Lag.Store(nil)
	return n.State(), nil
}

// WaitIndex implements [store.Cluster].
func (n *Node) WaitIndex(ctx context.Context, index uint64) (*fsm.State, error) {
	for n.State().Index() < index {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		time.Sleep(time.Millisecond) //archtest:ok virtual time
	}
	return n.State(), nil
}

// Disk is a log in memory, which outlives the processes.
type Disk struct {
	// MemoryLimit, MaxInheritedLimit and SpareLog are those of the next process that starts with the disk.
	MemoryLimit, MaxInheritedLimit, SpareLog int64
	// FreeBytes, if set, is the free space that the disk reports.
	FreeBytes *atomic.Int64
	// OpenTime is how long it takes to open the log.
	OpenTime time.Duration
	// SetAsideTime is how long it takes to save the keys of a replica.
	SetAsideTime time.Duration
	// SaveCopy, if set, is the next process's [store.Config.SaveCopy].
	SaveCopy func(aside.Origin, iter.Seq[*store.Entry]) error
	// LostLogs is what the next process reports as [store.Config.LostLogs].
	LostLogs map[string]uint64
	// OnErasure is the next process's [store.Config.OnErasure].
	OnErasure store.ErasureObserver
	// IsEager has the next process leave every value in the log. So does the variable PACELINE_EVERY_VALUE, for all tests.
	IsEager bool
	// IsCached has the system's cache return the values in the log. Without it, each read waits for the disk.
	IsCached bool
	// OpenLog, if set, opens another log in the place of this one.
	OpenLog func() (store.Log, error)
	// Directory, if set, holds the files of that log.
	Directory store.Directory
	// Refuses, if set, reports whether the node refuses a call of a method.
	Refuses func(method string) bool

	mu      sync.Mutex
	first   uint64
	records [][]byte
	bytes   int64
	saved   []string // the keys of replicas that were set aside
	saveErr error
	spoiled []*spoilage
}

// Open returns the log for one process.
func (d *Disk) Open() (store.Log, error) {
	time.Sleep(d.OpenTime) //archtest:ok virtual time
	if d.OpenLog != nil {
		return d.OpenLog()
	}
	return d, nil
}

var _ store.EagerLog = (*Disk)(nil)

// KeepsEveryValue implements [store.EagerLog].
func (d *Disk) KeepsEveryValue() bool { return d.IsEager || os.Getenv("PACELINE_EVERY_VALUE") != "" }

// Free implements [store.Log].
func (d *Disk) Free() (int64, error) {
	if d.FreeBytes == nil {
		return 0, errors.ErrUnsupported
	}
	return d.FreeBytes.Load(), nil
}

// Replay implements [store.Log].
func (d *Disk) Replay(take func(at uint64, record []byte) error) error {
	first, last := d.Bounds()
	for at := first; at <= last && last > 0; at++ {
		record, err := d.Read(at)
		if err != nil {
			return fmt.Errorf("reading record %d of the store: %w", at, err)
		}
		if err := take(at, record); err != nil {
			return err
		}
	}
	return nil
}

// EndSegment implements [store.Log]. This log has no segments.
func (*Disk) EndSegment() {}

// Append implements [store.Log].
func (d *Disk) Append(records [][]byte) error {
	time.Sleep(100 * time.Microsecond) //archtest:ok what a disk takes, in virtual time
	d.mu.Lock()
	defer d.mu.Unlock()
	d.first = cmp.Or(d.first, 1)
	for _, r := range records {
		d.records = append(d.records, append([]byte(nil), r...))
		d.bytes += int64(len(r))
	}
	return nil
}

// LoseAfter deletes the records after one, as a disk does that has lied about its syncs.
func (d *Disk) LoseAfter(at uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()

	keep := at + 1 - d.first
	for _, r := range d.records[keep:] {
		d.bytes -= int64(len(r))
	}
	d.records = d.records[:keep]
}

func (d *Disk) setAside(_ string, _ int, values iter.Seq[*store.Entry]) error {
	time.Sleep(d.SetAsideTime)     //archtest:ok virtual time
	list := slices.Collect(values) // that may read this disk

	d.mu.Lock()
	defer d.mu.Unlock()
	if d.saveErr != nil {
		return d.saveErr
	}

	for _, e := range list {
		d.saved = append(d.saved, e.Key)
	}
	return nil
}

// FailSetAside lets every attempt to set a replica aside fail with an error, or succeed again (nil).
func (d *Disk) FailSetAside(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.saveErr = err
}

// SavedKeys returns the keys of the replicas that were set aside.
func (d *Disk) SavedKeys() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.saved)
}

// Replace replaces a text in all records, to make the log of another release.
func (d *Disk) Replace(old, with string) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for i, r := range d.records {
		d.records[i] = bytes.ReplaceAll(r, []byte(old), []byte(with))
		d.bytes += int64(len(d.records[i]) - len(r))
	}
}

// Bounds implements [store.Log].
func (d *Disk) Bounds() (first, last uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.records) == 0 {
		return 0, 0
	}
	return d.first, d.first + uint64(len(d.records)) - 1
}

// Read implements [store.Log].
func (d *Disk) Read(at uint64) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if at < d.first || at >= d.first+uint64(len(d.records)) {
		return nil, fmt.Errorf("there is no record %d", at)
	}
	return d.records[at-d.first], nil
}

// DropBefore implements [store.Log].
func (d *Disk) DropBefore(at uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for ; d.first < at; d.first++ {
		d.bytes -= int64(len(d.records[0]))
		d.records = d.records[1:]
	}
	return nil
}

// Size implements [store.Log].
func (d *Disk) Size() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.bytes
}

// Close implements [store.Log].
func (d *Disk) Close() error { return nil }

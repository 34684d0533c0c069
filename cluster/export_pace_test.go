package cluster

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/internal/async"
)

// Pacer is the pacer of a leader whose nodes are n1, n2 and so on. The first three vote.
type Pacer struct {
	raftView
	pacer   *pacer
	mu      sync.Mutex
	all     servers
	newest  atomic.Uint64
	entries async.Signal
	moved   async.Signal
	deposed atomic.Bool
}

func NewPacer(ctx context.Context, nodes int) *Pacer {
	p := &Pacer{raftView: &raftState{}}
	for n := range nodes {
		server := raft.Server{ID: raft.ServerID(fmt.Sprint("n", n+1))}
		if n >= 3 {
			server.Suffrage = raft.Nonvoter
		}
		p.all = append(p.all, server)
	}

	node := &process{ctx: ctx, cfg: Config{Timing: LAN()}}
	p.pacer = &pacer{node: node, raft: p, arrived: func() (uint64, <-chan struct{}) {
		coming := p.entries.Wait()
		return p.newest.Load(), coming
	}}
	return p
}

func (p *Pacer) servers() servers {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.all
}

func (p *Pacer) leader() (string, <-chan struct{}) { return "n1", p.moved.Wait() }

func (p *Pacer) status() raftStatus { return raftStatus{state: raft.Leader, stalled: p.deposed.Load()} }

// Settle says that the leader has applied its first entry.
func (p *Pacer) Settle() { p.moved.Fire() }

// Depose ends the leadership.
func (p *Pacer) Depose() {
	p.deposed.Store(true)
	p.moved.Fire()
}

// DropLast removes the last node from the configuration.
func (p *Pacer) DropLast() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all = p.all[:len(p.all)-1]
}

// Append says that the log has grown to an index.
func (p *Pacer) Append(index uint64) {
	p.newest.Store(index)
	p.entries.Fire()
}

// Serve answers a write or a strong read of a node.
func (p *Pacer) Serve(name string) {
	serve := p.pacer.hurrying(func(context.Context, []byte) ([]byte, error) { return nil, nil })
	_, _ = serve(peer.WithCaller(p.pacer.node.ctx, peer.Hello{From: name}), nil)
}

// SendEntries sends so many entries to a node, on a pipeline that takes no time.
func (p *Pacer) SendEntries(name string, entries int) {
	paced := &pacedPipeline{AppendPipeline: instantPipeline{}, pacer: p.pacer, to: name}
	_, _ = paced.AppendEntries(&raft.AppendEntriesRequest{Entries: make([]*raft.Log, entries)}, nil)
}

type instantPipeline struct{ raft.AppendPipeline }

func (instantPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	return nil, nil
}

const MaxAppendEntries = maxAppendEntries

func (p *Pacer) Suspend()                  { p.pacer.suspend() }
func (p *Pacer) HoldHeartbeat(name string) { p.pacer.holdHeartbeat(name) }

func (p *Pacer) HoldAppend(last, next *raft.AppendEntriesRequest) bool {
	return p.pacer.holdAppend(last, next)
}

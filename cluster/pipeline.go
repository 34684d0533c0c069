package cluster

import (
	"sync"

	"github.com/hashicorp/raft"
)

// AppendEntriesPipeline implements [raft.Transport].
func (t *raftTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	observed := newPipeline(inner, &t.wg, func(f raft.AppendFuture) { t.acknowledged(id, f.Request(), f.Response()) })
	return &pacedPipeline{AppendPipeline: termPipeline{observed, t}, pacer: t.pacer, to: string(id)}, nil
}

// pipeline wraps the library's append pipeline and closes it after the first
// answer that is not a success. Raft reads no further answers then, but its
// sender may still be sending, and would wait for ever for its answer to be read.
// The follower would get no entries until the leader changes (hashicorp/raft
// issue 612), and the leader's Raft could not be shut down.
type pipeline struct {
	raft.AppendPipeline
	answers chan raft.AppendFuture
	observe func(raft.AppendFuture)
	closed  chan struct{}
	once    sync.Once
}

// newPipeline wraps a pipeline. It calls observe with each answer.
func newPipeline(inner raft.AppendPipeline, wg *sync.WaitGroup, observe func(raft.AppendFuture)) *pipeline {
	p := &pipeline{AppendPipeline: inner, answers: make(chan raft.AppendFuture), observe: observe, closed: make(chan struct{})}
	wg.Go(p.pass)
	return p
}

// pass forwards answers to Raft until the pipeline ends.
func (p *pipeline) pass() {
	for {
		select {
		case f := <-p.AppendPipeline.Consumer():
			p.observe(f)
			select {
			case p.answers <- f:
			case <-p.closed:
				return
			}
			if r := f.Response(); !r.Success || r.Term > f.Request().Term {
				_ = p.AppendPipeline.Close() // wakes the sender; Raft itself closes it once more
				return
			}
		case <-p.closed:
			return
		}
	}
}

// Consumer implements [raft.AppendPipeline].
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close implements [raft.AppendPipeline].
func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.AppendPipeline.Close()
}

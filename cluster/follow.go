package cluster

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// notice says that the entry at index is committed. The entry is of the leader's
// own term.
type notice struct {
	leader      string
	term, index uint64
}

func (n notice) encode() []byte {
	return binary.AppendUvarint(binary.AppendUvarint(nil, n.term), n.index)
}

// decodePair reads two numbers, such as those of a notice, and returns what follows them.
func decodePair(b []byte) (first, second uint64, rest []byte, err error) {
	first, k := binary.Uvarint(b)
	second, m := binary.Uvarint(b[max(k, 0):])
	if k <= 0 || m <= 0 {
		return 0, 0, nil, errMalformed
	}
	return first, second, b[k+m:], nil
}

// raftFollower is Raft as the follower needs it.
type raftFollower interface {
	raftView
	arrived() (uint64, <-chan struct{})
	announce(ctx context.Context, n notice)
}

// follower makes this node apply committed entries without waiting for Raft's
// next message. That message can take a commit timeout when there is little
// traffic. A write accepted here, or a strong read, would wait for it.
type follower struct {
	*process
	raft raftFollower
	wake chan struct{}

	mu     sync.Mutex
	target notice
}

func newFollower(p *process, r raftFollower) *follower {
	return &follower{process: p, raft: r, wake: make(chan struct{}, 1)}
}

// catchUp waits until this node has applied the entry of a notice.
func (f *follower) catchUp(ctx context.Context, n notice) error {
	f.aim(n)
	return f.replica.waitFor(ctx, n)
}

// aim sets the entry up to which this node should apply soon. It does not wait.
func (f *follower) aim(n notice) {
	if f.replica.position() >= n.index || n.leader == f.cfg.Name {
		return
	}
	f.mu.Lock()
	if n.term > f.target.term || (n.term == f.target.term && n.index > f.target.index) {
		f.target = n
	}
	f.mu.Unlock()
	poke(f.wake)
}

// serveCommitted receives a leader's announcement of a commit. Raft ignores it
// when it is of an earlier term.
func (f *follower) serveCommitted(_ context.Context, req []byte) ([]byte, error) {
	term, index, leader, err := decodePair(req)
	if err == nil && f.self.role().hears() {
		f.aim(notice{string(leader), term, index})
	}
	return nil, err
}

// run passes notices to Raft until ctx ends.
func (f *follower) run(ctx context.Context) {
	for waitChange(ctx, f.wake, 0) {
		backoff := async.Backoff{First: time.Millisecond, Max: f.cfg.Timing.Commit}
		for wait := backoff.First; ; wait = backoff.Next(wait) {
			f.mu.Lock()
			n := f.target
			f.mu.Unlock()
			moved := f.replica.moved.Wait()
			arrived, coming := f.raft.arrived()
			s := f.raft.status()
			if f.replica.position() >= n.index || s.term != n.term {
				break
			}
			// The entry may still be on its way to the disk: Raft handles
			// messages in order, so it has the entry when it reads this one.
			// Raft takes an announcement's sender for its leader, even if it then finds the entry missing.
			if leader, _ := f.raft.leader(); leader == n.leader && arrived >= n.index && s.commit < n.index {
				f.raft.announce(ctx, n)
			}
			select {
			case <-moved:
			case <-coming:
			case <-time.After(wait):
			case <-f.wake:
				wait = backoff.First
			case <-ctx.Done():
				return
			}
		}
	}
}

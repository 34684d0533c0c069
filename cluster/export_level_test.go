package cluster

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// ActAsOldRelease makes a node that has not started work at any feature level, and allow none above the given one.
// supports is the newest level of a node that holds one, and otherwise 0.
func (c *Cluster) ActAsOldRelease(level, supports int) {
	c.oldestLevel = 0
	c.dir.setSelf(func(i *peerInfo) { i.Level, i.Supports = level, supports })
}

// RaiseLevel raises the feature level now, if every member knows a higher one.
func (c *Cluster) RaiseLevel(ctx context.Context) { (&levelRaiser{members: c.members}).raise(ctx) }

// LevelToRaise is levelToRaise.
var LevelToRaise = levelToRaise

// SetLevel gives the node a state at a feature level.
func (f *Fake) SetLevel(level int) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level})
	f.p.replica.machine.Replace(c.State())
	f.p.replica.moved.Fire()
}

// LevelRaiser returns the pass of that part.
func (f *Fake) LevelRaiser() (pass func()) {
	part := &levelRaiser{members: newMembers(f.p, f, f, f, f)}
	return func() { part.raise(f.p.ctx) }
}

// MarkDead has gossip report the death of a node.
func (f *Fake) MarkDead(name string) { f.p.dir.mark(name, 1, StatusDead) }

// NextChange returns the node that the leader's next change of the members is about, or "".
func (f *Fake) NextChange() string { return newMembers(f.p, f, f, f, f).nextStep(f.p.ctx).member.name }

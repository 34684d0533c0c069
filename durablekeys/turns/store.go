package turns

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// StoreTimeout bounds the wait for a commit.
const StoreTimeout = 30 * time.Second

// Backend is all that a node's store offers for turns.
type Backend interface {
	Store
	Caller
	NodeCaller
	// HandleTurns has a handler respond to the calls of CallLeader.
	HandleTurns(h rpc.Handler)
	// Cut freezes all shards of some groups' data together, for a backup. It returns a part for each keyspace.
	Cut(ctx context.Context, data ...*fsm.Keyspace) ([]Cut, error)
}

// Cluster is what a runner needs of the cluster.
type Cluster interface {
	scheduler.Cluster
	// StrongState returns a state that was the newest at some time after the call.
	StrongState(ctx context.Context) (*fsm.State, error)
}

// Store is what turns need of their node's store.
type Store interface {
	// Apply runs a step under the lock of its key's shard, and does not wait for the commit. It never forwards the step: the
	// error has the kind NotLeader if this node cannot serve the shard now. After an error nothing has changed, and Pending may be nil.
	Apply(ctx context.Context, step *Step) (Pending, error)
	durablekeys.IndexReader
}

// Step is one transaction on the newest entries of a key's shard.
type Step struct {
	Group, Key string
	// Keyspace, unless it is 0, is the ID that the group's data must have.
	Keyspace uint64
	// Lead, unless it is zero, must still last.
	Lead Lead
	// OnlyReads lets the step run while the shard takes no writes.
	OnlyReads bool
	// MovesMessages makes the step fail with the kind NotLeader while a backup freezes the shards.
	MovesMessages bool
	// IsFollowed says that another turn of the key is waiting. The store may then delay the commit briefly, to share it.
	IsFollowed bool
	// Run must not wait. If it fails, its writes are discarded. It runs again if it has read a value that was on the disk,
	// so one that reads such entries ([entries.MayStayOnDisk]) must be safe to repeat.
	Run func(shard entries.Shard, now time.Time) (entries.Result, error)
	// AfterRun, unless it is nil, is called once after a Run that has succeeded, under the same lock. It may take a snapshot.
	AfterRun func(takeSnapshot func() Snapshot)
}

// Snapshot is a shard as a step has found it. What the step has read is committed in it once [Pending.Wait] has returned.
type Snapshot interface {
	// Read calls run with the shard's entries, without a lock. It calls run again if that has read a value that was on the disk.
	Read(ctx context.Context, run func(entries.Values) error) error
	// Release lets the store drop the values that were replaced since.
	Release()
}

// ErrSnapshotDropped is the error of [Snapshot.Read] if a disk that is about to be full has dropped a value. The turn begins again.
var ErrSnapshotDropped = errConflict

// Lead identifies one node's unbroken time as the leader of a shard. Its uncommitted entries last as long.
type Lead struct {
	// Opening distinguishes the times that the store has opened its disk.
	Opening uint64
	Shard   replica.ID
	Epoch   uint64
}

// Pending is a step that has run.
type Pending interface {
	Lead() Lead
	// KeepLead defers changes of the leader that only follow an owner, until release is called.
	KeepLead() (release func())
	// Wait returns nil once the step and all before it in its lead are committed, and the node is known to have led the shard.
	// Its error has the kind UnknownOutcome if the step's own writes may still take effect. Call it at most once.
	// It gives up after [StoreTimeout].
	Wait(ctx context.Context) error
}

// Caller reaches the leaders of stored shards.
type Caller interface {
	// CallLeader passes a call to [Runner.Serve] at the node that should lead a key's shard, once. Its error has the kind
	// NotLeader if nothing was sent, and UnknownOutcome otherwise. It gives up if another node takes the lead.
	CallLeader(ctx context.Context, group, key string, call []byte) ([]byte, error)
}

// NodeCaller reaches the runner of a node.
type NodeCaller interface {
	// CallNode passes a call to [Runner.Serve] at a node, once.
	CallNode(ctx context.Context, node string, call []byte) ([]byte, error)
}

// serviceOf returns the service of a group with durable keys.
func serviceOf(st *fsm.State, group string) (*fsm.Service, error) {
	g, exists := st.Groups.Get(group)
	if !exists || !g.Service.IsDurable() {
		return nil, fsm.Errorf(fsm.Unavailable, "group", group, "has no durable keys")
	}
	return g.Service, nil
}

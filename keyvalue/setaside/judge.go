package setaside

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/keyvalue/setaside/keydiff"
	"github.com/pacelinehq/paceline/sharding/aside"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	judgeEvery = time.Second
	// maxCheckWait is how long verdicts wait for the check of the node's own replicas, which may yet come to lead.
	maxCheckWait = time.Minute
)

// Store is the node's store.
type Store interface {
	keydiff.Live
	IsChecked(ctx context.Context, node string) bool
}

// Judge compares each new copy of a node with the live shard, once, and stores the verdict.
type Judge struct {
	Node    string
	Dir     *Dir
	Store   Store
	Cluster Cluster
	Log     *slog.Logger
}

// Run judges copies until ctx ends.
func (j *Judge) Run(ctx context.Context) {
	waited := time.Duration(0)
	for async.Sleep(ctx, judgeEvery) {
		_ = j.Dir.Refresh() // a disk that cannot be read is reported elsewhere

		switch {
		case !slices.ContainsFunc(j.Dir.List(), Copy.needsComparison):
			waited = 0
		case waited < maxCheckWait && !j.Store.IsChecked(ctx, j.Node):
			waited += judgeEvery
		default:
			j.judgeAll(ctx)
		}
	}
}

// judgeAll leaves the copies that cannot be compared now for the next round.
func (j *Judge) judgeAll(ctx context.Context) {
	st, err := j.Cluster.StrongState(ctx)
	if err != nil {
		return
	}

	losses := map[string]int{}
	for _, c := range j.Dir.List() {
		if !c.needsComparison() {
			continue
		}

		verdict, differing, err := j.judge(ctx, st, c)
		if err == nil {
			err = j.Dir.record(c.Name, verdict, differing)
		}
		if err != nil {
			j.Log.Debug("cannot compare a copy that was set aside; trying again", "file", c.Name, "error", err)
		} else if verdict == client.SetAsideLost || verdict == client.SetAsideInDoubt {
			losses[c.Keyspace]++
		}
	}

	for keyspace, count := range losses {
		j.Log.Error("copies that were set aside have writes that the keyspace lacks", "keyspace", keyspace, "copies", count,
			"hint", "paceline set-aside diff "+keyspace)
	}
}

func (j *Judge) judge(ctx context.Context, st *fsm.State, c Copy) (verdict string, differing int, err error) {
	found := evidence{origin: c.Report.Origin}
	k, exists := st.Keyspaces.Get(c.Keyspace)
	if !exists || k.HasOwners() {
		found.isOrphaned = c.Bytes > 0
		return found.verdict(), 0, nil
	}

	fetch := func(_ context.Context, req chunkRequest) ([]byte, error) { return j.Dir.readChunk(req) }
	comparison := keydiff.Comparison{Live: led{j.Store, st}, Keyspace: k, Now: j.Cluster.Now()}
	err = comparison.Run(ctx, []keydiff.Copy{c.source(j.Node, fetch)}, found.add)
	if fsm.KindOf(err) == fsm.Invalid {
		found.isUnreadable, err = true, nil
	}
	return found.verdict(), found.differing, err
}

// evidence is what the comparison of one copy has found.
type evidence struct {
	origin    *aside.Origin
	differing int
	// committed counts the undone keys whose saved version is known to have been committed.
	committed int
	// isOrphaned says that the copy has keys, and its keyspace no longer exists.
	isOrphaned bool
	// isUnreadable says that the copy is damaged, or its keys no longer fit the keyspace.
	isUnreadable bool
}

func (e *evidence) add(key client.SetAsideKey) error {
	e.differing++
	if key.State == client.KeyUndone && key.Committed {
		e.committed++
	}
	return nil
}

func (e *evidence) verdict() string {
	isOtherHistory := e.origin.History != aside.SameHistory
	switch {
	case e.origin.IsProven || e.committed > 0:
		return client.SetAsideLost
	case e.isUnreadable, isOtherHistory && (e.differing > 0 || e.isOrphaned):
		return client.SetAsideInDoubt
	case e.differing > 0: // a power cut leaves such a tail too
		return client.SetAsideUnconfirmed
	}
	return client.SetAsideNoLoss
}

// led refuses a shard without a leader at once. A read would wait for a minute, and delay the verdicts of all other copies.
type led struct {
	Store
	state *fsm.State
}

// ReadShard implements [keydiff.Live].
func (l led) ReadShard(ctx context.Context, k *fsm.Keyspace, shard int, prefix string, take func([]*replica.Entry) error) error {
	row, _ := l.state.ReplicasAt(k.Name, shard)
	node, exists := l.state.Nodes.Get(l.state.NodeWith(row.Leader))
	if !k.Multi() && (!exists || node.State == fsm.NodeStateDown) {
		return fsm.Errorf(fsm.NoLeader, "keyspace", k.Name, "has no leader for shard %d", shard)
	}
	return l.Store.ReadShard(ctx, k, shard, prefix, take)
}

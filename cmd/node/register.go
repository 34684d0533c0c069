package node

import (
	"cmp"
	"context"
	"runtime"
	"time"

	"github.com/shirou/gopsutil/v4/mem"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const registerTimeout = 5 * time.Second

// registerBackoff is the pause between two attempts to register.
var registerBackoff = async.Backoff{First: 200 * time.Millisecond, Max: 5 * time.Second}

// keepRegistered sees to it that the state has this process of the node, and
// has it as alive: at the start, and whenever the leader had taken it for dead.
func (n *Node) keepRegistered(ctx context.Context) {
	ctx = fsm.WithActor(ctx, "node "+n.cfg.Name)
	pause := registerBackoff.First
	for ctx.Err() == nil {
		s := n.cluster.State()
		if newestProcess(s, n.cfg.Name) > n.row.Incarnation {
			// The log may still be replayed: only the newest state has the newest number.
			if s, err := n.cluster.StrongState(ctx); err == nil {
				n.fail(n.outdated(newestProcess(s, n.cfg.Name)))
				return
			}
			async.Sleep(ctx, registerBackoff.First)
			continue
		}
		if row, _ := s.Nodes.Get(n.cfg.Name); !n.mustRegister(s) && isComplete(row, n.rowAt(s)) {
			n.known = true
			n.registered.Store(true)
			pause = registerBackoff.First
			n.ownRowChanged(ctx, s.Index())
			continue
		}
		n.registered.Store(!n.mustRegister(s)) // a node that only adds to its row stays ready
		// A node that has stopped applying the log does not see its own registration, and must not flood the leader.
		if !n.register(ctx) || n.mustRegister(n.cluster.State()) {
			async.Sleep(ctx, async.Jitter(pause))
			pause = registerBackoff.Next(pause)
		}
	}
}

func (n *Node) mustRegister(s *fsm.State) bool {
	row, ok := s.Nodes.Get(n.cfg.Name)
	return !ok || row.Incarnation != n.row.Incarnation || row.State == fsm.NodeStateDown
}

// rowAt returns the node's row without the fields that a state's feature level does not allow yet.
func (n *Node) rowAt(s *fsm.State) fsm.Node {
	row := n.row
	row.ArtifactPlatform = n.artifactPlatform(s)
	if s.Level() < fsm.LevelOperations {
		row.HTTP, row.HTTPS, row.PrivateInstances = "", "", nil
	}
	if s.Level() < fsm.LevelSafeguards {
		row.Allows = nil
	}
	return row
}

// isComplete reports whether this process's registered row has the fields that depend on the feature level.
func isComplete(registered *fsm.Node, wanted fsm.Node) bool {
	return registered.ArtifactPlatform == wanted.ArtifactPlatform && registered.HTTP == wanted.HTTP && registered.HTTPS == wanted.HTTPS &&
		(registered.PrivateInstances == nil) == (wanted.PrivateInstances == nil) && (registered.Allows == nil) == (wanted.Allows == nil)
}

// register proposes the node's row. A newer process of the same name is the
// end of this one.
func (n *Node) register(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	cmd, err := n.registration(ctx, n.cluster.State())
	if err == nil {
		_, err = n.cluster.Propose(ctx, cmd)
	}
	if err == nil {
		n.log.Info("registered", "incarnation", n.row.Incarnation)
		return true
	}
	if fsm.KindOf(err) == fsm.Conflict {
		n.fail(err)
	} else if ctx.Err() == nil {
		n.log.Warn("cannot register the node; will retry", "err", err)
	}
	return false
}

// registration returns the command that registers this process. s may be old, as while the log is replayed.
func (n *Node) registration(ctx context.Context, s *fsm.State) (_ fsm.RegisterNode, err error) {
	isInPlace := n.env.Takeover.keepsKeysPort()
	if isInPlace && s.Level() < fsm.LevelStateful { // if that level is outdated, the node would lose its owners of durable keys
		if s, err = n.cluster.StrongState(ctx); err != nil {
			return fsm.RegisterNode{}, err
		}
	}
	return fsm.RegisterNode{Node: n.rowAt(s), InPlace: isInPlace && s.Level() >= fsm.LevelStateful}, nil
}

// ownRowChanged returns when the node's own row, or the feature level, may have changed since an
// index.
func (n *Node) ownRowChanged(ctx context.Context, from uint64) {
	for set, err := range n.cluster.Watch(ctx, from) {
		if err != nil || set.Reset {
			return
		}
		for _, c := range set.Changes {
			if c.Table == fsm.TableNodes && c.Key == n.cfg.Name || c.Table == fsm.TableClusters {
				return
			}
		}
	}
}

// offered is what the node has for instances: as declared, or all there is.
func (n *Node) offered() fsm.Resources {
	r := fsm.Resources{CPU: n.cfg.CPU, MemoryMiB: n.cfg.MemoryMiB}
	r.CPU = cmp.Or(r.CPU, float64(runtime.NumCPU()))
	if r.MemoryMiB == 0 {
		if m, err := mem.VirtualMemory(); err == nil {
			r.MemoryMiB = int64(m.Total >> 20)
		}
	}
	return r
}

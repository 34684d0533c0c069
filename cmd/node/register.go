package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/shirou/gopsutil/v4/mem"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const registerTimeout = 5 * time.Second

// registerBackoff is the pause between two attempts to register.
var registerBackoff = async.Backoff{First: 200 * time.Millisecond, Max: 5 * time.Second}

// registration keeps the row of the node's process in the state.
type registration struct {
	row fsm.Node
	// isInPlace is set if the process has taken over its predecessor's port for durable keys.
	isInPlace bool
	// dataDir has the node's incarnation; "" for a node that is not on this machine.
	dataDir string
	cluster *cluster.Cluster
	failed  failure
	log     *slog.Logger

	registered atomic.Bool
	known      bool // the cluster has known this process; for keepRegistered
}

// keepRegistered sees to it that the state has this process of the node, and
// has it as alive: at the start, and whenever the leader had taken it for dead.
func (r *registration) keepRegistered(ctx context.Context) {
	ctx = fsm.WithActor(ctx, "node "+r.row.Name)
	pause := registerBackoff.First
	for ctx.Err() == nil {
		s := r.cluster.State()
		if newestProcess(s, r.row.Name) > r.row.Incarnation {
			// The log may still be replayed: only the newest state has the newest number.
			if s, err := r.cluster.StrongState(ctx); err == nil {
				r.failed.report(r.outdated(newestProcess(s, r.row.Name)))
				return
			}
			async.Sleep(ctx, registerBackoff.First)
			continue
		}
		if !r.mustRegister(s) {
			r.known = true
			r.registered.Store(true)
			pause = registerBackoff.First
			r.ownRowChanged(ctx, s.Index())
			continue
		}
		r.registered.Store(false)
		// A node that has stopped applying the log does not see its own registration, and must not flood the leader.
		if !r.register(ctx) || r.mustRegister(r.cluster.State()) {
			async.Sleep(ctx, async.Jitter(pause))
			pause = registerBackoff.Next(pause)
		}
	}
}

func (r *registration) mustRegister(s *fsm.State) bool {
	row, ok := s.Nodes.Get(r.row.Name)
	return !ok || row.Incarnation != r.row.Incarnation || row.State == fsm.NodeStateDown
}

// register proposes the node's row. A newer process of the same name is the
// end of this one.
func (r *registration) register(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	_, err := r.cluster.Propose(ctx, fsm.RegisterNode{Node: r.row, InPlace: r.isInPlace})
	if err == nil {
		r.log.Info("registered", "incarnation", r.row.Incarnation)
		return true
	}
	if fsm.KindOf(err) == fsm.Conflict {
		r.failed.report(err)
	} else if ctx.Err() == nil {
		r.log.Warn("cannot register the node; will retry", "err", err)
	}
	return false
}

// ownRowChanged returns when the node's own row may have changed since an index.
func (r *registration) ownRowChanged(ctx context.Context, from uint64) {
	for set, err := range r.cluster.Watch(ctx, from) {
		if err != nil || set.Reset {
			return
		}
		for _, c := range set.Changes {
			if c.Table == fsm.TableNodes && c.Key == r.row.Name {
				return
			}
		}
	}
}

// outdated returns the error that ends this process, whose writes count as
// those of an earlier one. A process that the cluster has known gives way to a
// newer one. Any other has the wrong number, because the node's clock was ahead
// once and its data directory has lost the number: it starts again with the next.
// Where the newer one still lives, the next finds it when it joins, and ends.
func (r *registration) outdated(newest uint64) error {
	if r.known || r.dataDir == "" {
		return fsm.Errorf(fsm.Conflict, "node", r.row.Name, "is registered by a newer process").
			WithHint("node names must be unique; give the new machine a different --name and another --data-dir, and leave the original's as it is")
	}
	if err := writeIncarnation(r.dataDir, newest); err != nil {
		return err
	}
	return fmt.Errorf("%w: the cluster has a higher incarnation number for this node", ErrRestart)
}

// offered is what the node has for instances: as declared, or all there is.
func offered(cfg *config.Config) fsm.Resources {
	r := fsm.Resources{CPU: cfg.CPU, MemoryMiB: cfg.MemoryMiB}
	r.CPU = cmp.Or(r.CPU, float64(runtime.NumCPU()))
	if r.MemoryMiB == 0 {
		if m, err := mem.VirtualMemory(); err == nil {
			r.MemoryMiB = int64(m.Total >> 20)
		}
	}
	return r
}

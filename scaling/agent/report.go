package agent

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// reporter brings reports into the state, in order and in batches: what is
// reported while one batch is on its way goes with the next one. A batch is
// sent again under the same request id until it is known to be applied, so
// that an old report cannot be applied after a newer one.
type reporter struct {
	cluster     fsm.Cluster
	node        string
	incarnation uint64
	log         *slog.Logger

	mu      sync.Mutex
	order   []string
	pending map[string]fsm.InstanceReport
	wake    chan struct{}
}

func newReporter(c fsm.Cluster, node string, incarnation uint64, log *slog.Logger) *reporter {
	return &reporter{
		cluster: c, node: node, incarnation: incarnation, log: log,
		pending: map[string]fsm.InstanceReport{}, wake: make(chan struct{}, 1),
	}
}

// add queues a report. It takes the place of one of the same instance that was
// not sent yet, so that the queue is never longer than the instances are many.
func (r *reporter) add(n fsm.InstanceReport) {
	n.Reason = clip(n.Reason, maxReason)
	r.mu.Lock()
	old, waiting := r.pending[n.ID]
	if waiting {
		n = merge(old, n)
	} else {
		r.order = append(r.order, n.ID)
	}
	r.pending[n.ID] = n
	r.mu.Unlock()
	notify(r.wake)
}

// putBack queues reports again that were refused; newer ones win.
func (r *reporter) putBack(batch []fsm.InstanceReport) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, old := range batch {
		if n, newer := r.pending[old.ID]; newer {
			r.pending[old.ID] = merge(old, n)
			continue
		}
		r.order = append(r.order, old.ID)
		r.pending[old.ID] = old
	}
}

// merge is one report that says what an older and a newer one say together.
func merge(old, n fsm.InstanceReport) fsm.InstanceReport {
	n.State = cmp.Or(n.State, old.State)
	if n.Health == "" && n.State == old.State {
		n.Health, n.HealthReason = old.Health, old.HealthReason
	}
	if n.Address == "" {
		n.Address, n.PublicAddress, n.Ports = old.Address, old.PublicAddress, old.Ports
	}
	if n.State == old.State {
		n.ConfirmsClaim = n.ConfirmsClaim || (old.ConfirmsClaim && n.Traffic == "") // a newer result is of another claim
		n.Traffic = cmp.Or(n.Traffic, old.Traffic)
		n.CatchUp = cmp.Or(n.CatchUp, old.CatchUp)
	}
	n.PID = cmp.Or(n.PID, old.PID)
	n.Incarnation = cmp.Or(n.Incarnation, old.Incarnation)
	n.Listening = cmp.Or(n.Listening, old.Listening)
	if n.TokenSHA256 == nil && n.State == old.State {
		n.TokenSHA256 = old.TokenSHA256
	}
	if n.Reason == "" && n.State == old.State {
		n.Reason = old.Reason
	}
	return n
}

// take removes the oldest reports from the queue.
func (r *reporter) take() []fsm.InstanceReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := min(len(r.order), maxBatch)
	batch := make([]fsm.InstanceReport, 0, n)
	for _, id := range r.order[:n] {
		batch = append(batch, r.pending[id])
		delete(r.pending, id)
	}
	r.order = append([]string(nil), r.order[n:]...)
	return batch
}

// run sends reports until ctx ends.
func (r *reporter) run(ctx context.Context) {
	for seq := uint64(1); ; {
		batch := r.take()
		if len(batch) == 0 {
			select {
			case <-ctx.Done():
				return
			case <-r.wake:
			}
			continue
		}
		if !r.send(ctx, batch, seq) {
			return
		}
		seq++
	}
}

// send proposes one batch until its fate is known, and reports whether ctx
// still lives. A batch that is refused as a whole is queued again: the node
// has to be registered first.
func (r *reporter) send(ctx context.Context, batch []fsm.InstanceReport, seq uint64) bool {
	cmd := fsm.ReportInstances{Node: r.node, NodeIncarnation: r.incarnation, Reports: batch}
	id := fmt.Sprintf("agent/%s/%d/%d", r.node, r.incarnation, seq)
	for wait := retryBackoff.First; ctx.Err() == nil; wait = retryBackoff.Next(wait) {
		err := r.propose(fsm.WithRequestID(fsm.WithActor(ctx, "agent"), id), cmd)
		switch {
		case err == nil:
			return true
		case refused(err):
			r.log.Warn("instance reports were rejected; keeping them to retry", "reports", len(batch), "error", err)
			r.putBack(batch)
			return async.Sleep(ctx, retryBackoff.Max)
		}
		r.log.Debug("resending instance reports", "reports", len(batch), "error", err)
		async.Sleep(ctx, wait)
	}
	return false
}

func (r *reporter) propose(ctx context.Context, c fsm.Command) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := r.cluster.Propose(ctx, c)
	return err
}

// refused reports whether an error is the state's own answer: the command was
// looked at and changed nothing.
func refused(err error) bool {
	switch fsm.KindOf(err) {
	case fsm.Conflict, fsm.NotFound, fsm.Invalid, fsm.TooLarge, fsm.Forbidden, fsm.KeyReused:
		return true
	}
	return false
}

// clip cuts a text to a number of bytes, between two characters.
func clip(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit-len("…")], "") + "…"
}

// notify wakes the reader of a channel of capacity 1.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// after is a channel that fires once, or never for a negative duration.
func after(d time.Duration) <-chan time.Time {
	if d < 0 {
		return nil
	}
	return time.After(d)
}

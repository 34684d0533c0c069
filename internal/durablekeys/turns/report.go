package turns

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/durablekeys/alarms"
	"github.com/pacelinehq/paceline/internal/durablekeys/entries"
)

const (
	// maxTracked bounds the failing pairs that are remembered for a group, and maxExamples those that a report names.
	maxTracked  = 1000
	maxExamples = 3
	// retryGrace is how long after its next try was due a failing pair is forgotten. Another node delivers it then.
	retryGrace = 10 * time.Second
	// warnEvery is the least time between two warnings about a group.
	warnEvery = time.Minute
)

// Count names a counter of turns.
type Count struct {
	Group string
	// Kind is request, message or alarm. Result is committed, read, replayed or failed.
	Kind, Result string
}

// turnCounts counts the turns since the node started.
type turnCounts struct {
	mu     sync.Mutex
	counts map[Count]uint64
}

func (c *turnCounts) add(t *turn, err error) {
	count := Count{Group: t.group, Kind: cmp.Or(t.cause, "request"), Result: "failed"}
	switch {
	case isTransient(err): // it runs again
		return
	case err != nil:
	case t.status == 0:
		count.Result = "replayed"
	case t.omitsReceipt, t.onlyReads() && t.status < 500:
		count.Result = "read"
	case t.commits(t.status):
		count.Result = "committed"
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = map[Count]uint64{}
	}
	c.counts[count]++
}

// Counts returns the numbers of turns that this node has run.
func (r *Runner) Counts() map[Count]uint64 {
	r.counts.mu.Lock()
	defer r.counts.mu.Unlock()

	st := r.cfg.Cluster.State()
	maps.DeleteFunc(r.counts.counts, func(c Count, _ uint64) bool { return !st.Groups.Has(c.Group) })
	return maps.Clone(r.counts.counts)
}

// Waiting returns, by group, the number of turns that wait for their key.
func (r *Runner) Waiting() map[string]int {
	byGroup := map[string]int{}
	r.locks.waiting(func(k keyID, waiting int) { byGroup[k.group] += waiting })
	return byGroup
}

// Demand returns, by group, the number of keys with messages or alarms that more instances could take, up to one limit for each owner.
func (r *Runner) Demand() map[string]int {
	byGroup := map[string]int{}
	r.owners.waiting(func(o ownerID, waiting int) {
		if o.instance != "" {
			byGroup[o.group] += min(waiting, o.limit)
		}
	})
	return byGroup
}

// Report is what one node knows of the messages that it delivers for a group.
type Report struct {
	// Delivered counts the messages, and Failed the failed deliveries, since the node started.
	Delivered, Failed uint64
	// Due is the number of pairs of keys whose messages are being delivered, or wait for that.
	Due int
	// Delay is for how long the oldest message of those pairs has been due, leaving out the pairs that fail.
	Delay time.Duration
	// Failing is the number of pairs that keep failing, up to 1,000. Examples are those with the most failures.
	Failing  int
	Examples []Failing
}

// Failing is a pair of keys whose first message keeps failing. The keys need not be UTF-8.
type Failing struct {
	From, To string
	// Due is when that message was first due.
	Due      time.Time
	Failures int
	Error    string // of the last delivery
	NextTry  time.Time
}

// tally counts the deliveries of a group.
type tally struct {
	delivered, failed uint64
	failing           map[pairID]Failing
	// behind has, for the due pairs with a backlog, when the last message of their last batch was due.
	behind   map[pairID]time.Time
	warnedAt time.Time
}

// record counts a delivery. The caller has the lock.
func (c *Courier) record(r *round, e errand, d delivery) {
	if d.batch == nil {
		return
	}
	if r.failing == nil {
		r.failing, r.behind = map[pairID]Failing{}, map[pairID]time.Time{}
	}

	r.delivered += uint64(d.outcome.Delivered)
	delete(r.failing, e.pairID)
	delete(r.behind, e.pairID)
	left := d.batch.Letters[d.outcome.Delivered:]
	switch {
	case len(left) > 0 && d.outcome.Failure != "":
		c.recordFailure(r, e, d, left[0])
	case len(left) > 0:
		r.behind[e.pairID] = left[0].Due
	case d.batch.HasMore:
		r.behind[e.pairID] = d.batch.Letters[len(d.batch.Letters)-1].Due
	}
}

func (c *Courier) recordFailure(r *round, e errand, d delivery, first entries.Letter) {
	now := c.cfg.Cluster.Now()
	r.failed++
	if len(r.failing) < maxTracked {
		r.failing[e.pairID] = Failing{
			From: d.batch.From, To: d.batch.To, Due: first.Due,
			Failures: failuresAfter(d.batch, d.outcome), Error: d.outcome.Failure, NextTry: now.Add(d.outcome.RetryIn),
		}
	}

	if now.Sub(r.warnedAt) >= warnEvery { // keys are users' data, so the log has none
		r.warnedAt = now
		c.cfg.Log.Warn("a message has failed, and will be retried", "group", e.group, "error", d.outcome.Failure)
	}
}

// Reports returns a report for each group whose messages this node delivers.
func (c *Courier) Reports() map[string]Report {
	st, now := c.cfg.Cluster.State(), c.cfg.Cluster.Now()

	c.mu.Lock()
	defer c.mu.Unlock()

	reports := map[string]Report{}
	for name, r := range c.groups {
		if _, _, isDurable := st.DurableKeyspaces(name); !isDurable && len(r.errands) == 0 {
			delete(c.groups, name)
			continue
		}
		reports[name] = r.report(now)
	}
	return reports
}

func (r *round) report(now time.Time) Report {
	maps.DeleteFunc(r.failing, func(id pairID, f Failing) bool { return r.errands[id] == nil && now.Sub(f.NextTry) > retryGrace })
	maps.DeleteFunc(r.behind, func(id pairID, _ time.Time) bool { return r.errands[id] == nil })

	report := Report{Delivered: r.delivered, Failed: r.failed, Due: len(r.errands)}
	for id, e := range r.errands {
		if _, isFailing := r.failing[id]; !isFailing {
			report.Delay = max(report.Delay, now.Sub(cmp.Or(r.behind[id], e.position.Time())))
		}
	}

	var worst []Failing
	for _, f := range r.failing {
		if f.Failures >= alarms.KeepsFailing || now.Sub(f.Due) > entries.DeliveryWindow {
			worst = append(worst, f)
		}
	}
	slices.SortFunc(worst, func(a, b Failing) int {
		return cmp.Or(cmp.Compare(b.Failures, a.Failures), cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	})
	report.Failing, report.Examples = len(worst), worst[:min(len(worst), maxExamples)]
	return report
}

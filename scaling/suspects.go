package scaling

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

// Witness asks an instance itself, from a node other than the one it runs on.
type Witness interface {
	// Ask makes one health check and says which node made it: nobody, when by
	// is empty. err is what the check found wrong.
	Ask(ctx context.Context, i *fsm.Instance, c fsm.HealthCheck) (by string, err error)
}

// suspects are the instances that their own node calls unhealthy, and what
// another node says to that. They live as long as a term of the leader.
//
//	unhealthy ─► asked ─┬─ answers ──────────► spared; asked again each AskEvery,
//	                    │                      replaced after SuspectFor all the same
//	                    └─ fails, or nobody ─► replaced
//	                       could ask
//
// Without a leader, a node could not report a recovery. So its word alone replaces nothing in the first reportTime of a term.
type suspects struct {
	witness         Witness
	every, patience time.Duration
	met             *Metrics
	log             *slog.Logger
	began           time.Time
	// news is called when an answer has come in.
	news func()
	wg   sync.WaitGroup

	mu     sync.Mutex
	known  map[string]*suspect
	asking int
	spared map[string]string
}

// suspect is what is known of one instance.
type suspect struct {
	// episode is the one that was asked about. Answers do not count for another.
	episode episode
	asking  bool
	asked   time.Time // when the newest question began
	judged  bool      // somebody has answered for this episode
	answers bool
	by      string
	since   time.Time // of the first good answer in a row
}

// episode identifies one unbroken time of ill health, during which the row's reason may change.
type episode struct {
	since int64 // Unix nanoseconds
	// revision stands in for a row from an earlier release that did not record when health changed.
	revision uint64
}

func episodeOf(i *fsm.Instance) episode {
	if i.HealthSince.IsZero() {
		return episode{revision: i.Revision}
	}
	return episode{since: i.HealthSince.UnixNano()}
}

func newSuspects(cfg ReconcilerConfig, news func()) *suspects {
	return &suspects{
		witness: cfg.Witness, every: cfg.AskEvery, patience: cfg.SuspectFor, met: cfg.Metrics, log: cfg.Log, began: time.Now(), news: news,
		known: map[string]*suspect{}, spared: map[string]string{},
	}
}

// look names the unhealthy instances that are not to be replaced, and who says
// so: nobody while the question is on its way. It asks about those that it does
// not know; the answers come in beside the reconciler.
func (d *suspects) look(ctx context.Context, s *fsm.State, now time.Time) map[string]string {
	if d.witness == nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	spared, suspected := map[string]string{}, map[string]bool{}
	versions := capacity.NewTemplates(s)
	for id, i := range s.Instances.All() {
		if !instance.IsSick(i) || i.HealthReason == fsm.HealthFlapping { // that it answers now is no news of one that flaps
			continue
		}
		if s.IsOnDownNode(i) { // its health is out of date, and nothing could replace it
			continue
		}
		if s.IsCopy(i.Group) { // it has no address to ask at
			continue
		}

		g, _ := s.Groups.Get(i.Group)
		if t := versions.Template(i.Release()); t != nil && askable(g.Check(t)) {
			suspected[id] = true
			if by, yes := d.consider(ctx, i, g.Check(t), now); yes {
				spared[id] = by
			}
		}

		hasSecondOpinion := suspected[id] && d.known[id].by != ""
		if !hasSecondOpinion && now.Sub(d.began) < reportTime {
			spared[id] = ""
		}
	}
	maps.DeleteFunc(d.known, func(id string, q *suspect) bool {
		return !suspected[id] && !q.asking && now.Sub(q.asked) >= d.every // kept so long, so that nobody is asked more often
	})
	d.spared = spared
	d.met.suspected.Set(float64(len(spared)))
	return spared
}

// askable reports whether a check can be made from outside: what runs beside
// the instance or waits for its heartbeats cannot.
func askable(c fsm.HealthCheck) bool {
	return c.Type == fsm.CheckHTTP || c.Type == fsm.CheckTCP || c.Type == fsm.CheckGRPC
}

// consider says whether one unhealthy instance is spared, and by whom.
func (d *suspects) consider(ctx context.Context, i *fsm.Instance, c fsm.HealthCheck, now time.Time) (by string, spared bool) {
	q := d.known[i.ID]
	if q == nil {
		q = &suspect{}
		d.known[i.ID] = q
	}
	open := q.answers || q.episode != episodeOf(i)
	if !q.asking && d.asking < parallelQuestions && (q.asked.IsZero() || (open && now.Sub(q.asked) >= d.every)) {
		d.ask(ctx, q, i, c, now)
	}
	switch {
	case !q.judged:
		return "", true
	case !q.answers:
		return "", false
	}
	return q.by, now.Sub(q.since) < d.patience
}

func (d *suspects) ask(ctx context.Context, q *suspect, i *fsm.Instance, c fsm.HealthCheck, now time.Time) {
	if q.episode != episodeOf(i) {
		*q = suspect{episode: episodeOf(i)}
	}
	q.asking, q.asked = true, now
	d.asking++
	d.wg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, c.Timeout.Std()+questionMargin)
		defer cancel()
		by, err := d.witness.Ask(ctx, i, c)
		d.heard(q, i, by, err)
		d.news()
	})
}

// heard takes the outcome of a question.
func (d *suspects) heard(q *suspect, i *fsm.Instance, by string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.asking--
	q.asking, q.judged, q.by = false, true, by
	q.answers = by != "" && err == nil
	switch {
	case !q.answers:
		q.since = time.Time{}
	case q.since.IsZero():
		q.since = q.asked
		d.log.Warn("instance is unhealthy on its own node but passes checks from another; not replacing it yet",
			"group", i.Group, "instance", i.ID, "runs_on", i.Node, "asked_by", by, "reason", fsm.WithoutOutput(i.Reason))
	}
	d.met.asked(by, err)
}

// current is what the newest look has spared.
func (d *suspects) current() map[string]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.spared)
}

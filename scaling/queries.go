package scaling

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

// Querier answers the queries of policies.
type Querier interface {
	// Query returns one number, at the latest when ctx ends. A result with a warning is partial. The warning and the
	// text of an error are replicated and shown to every viewer: they must not contain secrets.
	Query(ctx context.Context, query string) (value float64, warning string, err error)
}

// query is a policy's query with its timing. Equal ones run once.
type query struct {
	text              string
	interval, timeout time.Duration
}

func queryOf(p *fsm.Policy) query {
	return query{text: p.Query, interval: p.QueryInterval.Std(), timeout: p.QueryTimeout.Std()}
}

// hasOwnTiming reports whether the query runs beside the evaluations, which do not wait for it.
func (q query) hasOwnTiming() bool { return q.interval > 0 || q.timeout > 0 }

// answerQueries returns a reading for the query of each policy, within the time that a round waits.
func (r *run) answerQueries(ctx context.Context, s *fsm.State) map[query]fsm.Reading {
	answers := map[query]fsm.Reading{}
	for _, p := range s.Policies.All() {
		if p.Query != "" {
			answers[queryOf(p)] = fsm.Reading{Problem: "the leader has no Prometheus server configured; start every node with --prometheus-url"}
		}
	}
	if r.cfg.Querier == nil {
		return answers
	}

	var inRound []query
	for q := range answers {
		if q.hasOwnTiming() {
			answers[q] = r.pollQuery(ctx, q)
		} else {
			inRound = append(inRound, q)
		}
	}
	maps.DeleteFunc(r.timed, func(q query, _ *timedQuery) bool {
		_, isUsed := answers[q]
		return !isUsed
	})

	r.runInRound(ctx, inRound, answers)
	return answers
}

// runInRound fills in the answer to each query. Queries that ran out of time go last and take turns, so that they hold up no others.
func (r *run) runInRound(ctx context.Context, queries []query, answers map[query]fsm.Reading) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.CollectTimeout)
	defer cancel()
	var mu sync.Mutex
	slices.SortFunc(queries, func(a, b query) int { return r.timedOut[a].Compare(r.timedOut[b]) })
	timedOut := map[query]time.Time{}
	inParallel(len(queries), parallelProposals, func(k int) {
		began, hasTurn := time.Now(), ctx.Err() == nil
		reading := r.ask(ctx, queries[k].text)
		mu.Lock()
		defer mu.Unlock()
		answers[queries[k]] = reading
		if !hasTurn {
			timedOut[queries[k]] = r.timedOut[queries[k]]
		} else if ctx.Err() != nil {
			timedOut[queries[k]] = began
		}
	})
	r.timedOut = timedOut
}

// timedQuery is the state of a query that has its own timing. Only the rounds use it.
type timedQuery struct {
	// result receives the outcome of the run that began at startedAt; nil if none is under way.
	result    chan fsm.Reading
	startedAt time.Time
	// last is the newest outcome, and lastAt when a round took it.
	last   fsm.Reading
	lastAt time.Time
}

// pollQuery returns the newest result of a query that has its own timing, and starts the next run when that is due.
func (r *run) pollQuery(ctx context.Context, q query) fsm.Reading {
	t, now := r.timed[q], time.Now()
	if t == nil {
		t = &timedQuery{}
		r.timed[q] = t
	}

	select {
	case t.last = <-t.result:
		t.result, t.lastAt = nil, now
	default:
		t.last.Repeated = true
	}

	timeout := cmp.Or(q.timeout, r.cfg.CollectTimeout)
	if t.result == nil && now.Sub(t.startedAt) >= q.interval-r.cfg.Interval/2 {
		t.result, t.startedAt = r.startQuery(ctx, q.text, timeout), now
	}

	switch {
	case t.lastAt.IsZero():
		return fsm.Reading{Problem: "the query has not returned its first result yet"}
	case now.Sub(t.lastAt) > q.interval+timeout+2*r.cfg.Interval:
		return fsm.Reading{Problem: "the query is overdue, because too many slow queries are running"}
	}
	t.last.Every = fsm.Duration(q.interval)
	return t.last
}

// startQuery runs a query in the background, as soon as a slot is free. Its timeout begins then.
func (r *run) startQuery(ctx context.Context, text string, timeout time.Duration) chan fsm.Reading {
	result := make(chan fsm.Reading, 1)
	r.collectors.Go(func() {
		select {
		case r.querySlots <- struct{}{}:
			defer func() { <-r.querySlots }()
		case <-ctx.Done():
			return
		}

		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		result <- r.ask(ctx, text)
	})
	return result
}

// ask runs one query.
func (r *run) ask(ctx context.Context, query string) fsm.Reading {
	v, warning, err := r.cfg.Querier.Query(ctx, query)
	reading := resultOf("the query", v, err)
	reading.Partial = warning != ""
	reading.Warning = reason.Storable(warning)
	return reading
}

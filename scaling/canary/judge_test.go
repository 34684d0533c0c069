package canary_test

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
)

const ms = time.Millisecond

// load is what each of the first cohorts counts; by default all 16 do, and answers take 20 ms.
type load struct {
	cohorts             int
	n, errors, notFound uint64
	latency             time.Duration
	ejections, outages  uint64
}

func side(loads ...load) (s canary.Side) {
	for _, l := range loads {
		s.Ejections += l.ejections
		s.Outages += l.outages
		for k := range cmp.Or(l.cohorts, canary.Cohorts) {
			c := &s.Cohorts[k]
			c.Attempts += l.n
			c.Errors += l.errors
			c.ClientErrors += l.notFound
			c.Latency[canary.LatencyBucket(cmp.Or(l.latency, 20*ms))] += l.n
		}
	}
	return s
}

func TestJudge(t *testing.T) {
	const undecided, sound, failing, slow = canary.Undecided, canary.Sound, canary.Failing, canary.Slow
	good, busy, wrong := load{n: 25}, load{n: 1e6, errors: 1000}, load{n: 25, errors: 5}
	broken, thrice := load{cohorts: 1, n: 1e4, errors: 1e4}, load{ejections: 3}
	for _, c := range []struct {
		name             string
		canary, baseline canary.Side
		want             canary.Outcome
		reason           string
	}{
		{"no traffic", side(), side(), undecided, "too few requests to judge: 0 of 200"},
		{"little traffic", side(load{n: 2}), side(good), undecided, "too few requests to judge: 32 of 200"},
		{"no baseline", side(wrong, thrice), side(), undecided, "too few requests to v7 to judge: 0 of 200"},
		{"equal", side(good), side(good), sound, ""},
		{"errors", side(wrong), side(good), failing, "worse than v7 with 99% confidence after 400 requests: more errors"},
		{"4xx", side(load{n: 25, notFound: 5}), side(good), failing, "more 4xx"},
		{"twice as slow", side(load{n: 25, latency: 40 * ms}), side(good), slow, "slower"},
		{"slower than the last bucket", side(load{n: 25, latency: time.Hour}), side(good), slow, "slower"},
		{"leans to errors", side(load{n: 25, errors: 2}), side(good, load{cohorts: 11, errors: 1}), undecided, "more errors, not yet"},
		{"leans to 4xx", side(good, load{cohorts: 7, notFound: 1}), side(good), undecided, "4xx responses, not yet"},
		{"leans to slow", side(good, load{n: 1, latency: time.Second}), side(good), undecided, "slower responses, not yet"},
		{"both mostly fail", side(load{n: 99, errors: 90}), side(load{n: 99, errors: 90}), undecided, "most requests fail"},
		{"repairs fast failures", side(good), side(load{n: 5}, load{n: 20, errors: 20, latency: ms}), sound, ""},

		{"0.10 and 0.12 %", side(busy, load{errors: 200}), side(busy), sound, ""},
		{"0 and 0.1 %", side(busy), side(load{n: 1e6}), sound, ""},
		{"10 and 12 %", side(load{n: 1e6, errors: 12e4}), side(load{n: 1e6, errors: 1e5}), sound, ""},
		{"30 % slower", side(load{n: 1e6, latency: 26 * ms}), side(busy), sound, ""},
		{"under 1 ms slower", side(load{n: 1e6, latency: ms}), side(load{n: 1e6, latency: ms / 10}), sound, ""},

		{"broken client", side(good, broken), side(good), sound, ""},
		{"broken client at the baseline", side(wrong), side(good, broken), failing, "more errors"},
		{"heavy session", side(good, load{cohorts: 1, n: 1e4, notFound: 1e4, latency: time.Second}), side(good), sound, ""},
		{"little but a broken client", side(load{n: 1}, broken), side(good), undecided, "cannot rule out"},
		{"four broken clients", side(good, load{cohorts: 4, errors: 25}), side(good), undecided, "more errors, not yet"},
		{"three sessions", side(load{cohorts: 3, n: 99, errors: 99}, thrice), side(good), undecided, "too few sessions to judge: about 3 of 6"},

		{"outage", side(load{outages: 1}), side(), failing, "refused connections or hung"},
		{"outage of both", side(good, load{outages: 1}), side(good, load{outages: 1}), sound, ""},
		{"ejected at once", side(load{cohorts: 5, n: 1, errors: 1, ejections: 1}), side(load{n: 2}), failing, "ejected after 5 requests"},
		{"ejected late", side(busy, load{ejections: 1}), side(busy), undecided, "ejected"},
		{"ejected thrice", side(busy, thrice), side(busy), failing, "ejected"},
		{"both ejected", side(busy, thrice), side(busy, load{ejections: 1}), sound, ""},
		{"ejected while both fail", side(wrong, thrice), side(wrong), sound, ""},
		{"ejected by a client", side(busy, broken, thrice), side(busy), sound, ""},
		{"ejected by two clients", side(load{cohorts: 4, n: 99}, load{cohorts: 2, n: 500, errors: 500}, thrice), side(good), undecided, "too few sessions"},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := canary.Judge(&canary.Tally{Canary: c.canary, Baseline: c.baseline}, "v7")
			if v.Outcome != c.want || !strings.Contains(v.Reason, c.reason) || (v.Reason == "") != (c.want == sound) || len(v.Reason) > 200 {
				t.Errorf("got %d %q, want %d %q", v.Outcome, v.Reason, c.want, c.reason)
			}
		})
	}
}

func TestMeasurementCountsEveryCohort(t *testing.T) {
	s := side(load{n: 98, errors: 2, notFound: 3}, load{n: 1, latency: 100 * ms}, load{n: 1, latency: time.Second})
	v := canary.Judge(&canary.Tally{Canary: s}, "v7")
	want := fsm.Measurement{Requests: 1600, Errors: 32, ClientErrors: 48, P99: fsm.Duration(102400 * time.Microsecond)}
	if v.Canary != want || v.Baseline != (fsm.Measurement{}) {
		t.Errorf("got %+v and %+v, want %+v and nothing", v.Canary, v.Baseline, want)
	}
}

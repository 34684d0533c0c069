package diagnosis_test

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/elapsed"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// stream is a kind of request that an instance gets, with random arrivals at random nodes, and times that scatter.
type stream struct {
	instance  string
	perSecond float64
	takes     time.Duration
	// errors is the share that fails, with a 5xx unless there is a cause.
	errors float64
	cause  string
	// commit makes the requests turns, and is part of takes.
	commit time.Duration
	// asks makes them turns that wait for the answers of the group accounts, and is part of takes.
	asks time.Duration
}

// workload feeds a cluster's reports as its nodes would.
type workload struct {
	*cluster
	random  *rand.Rand
	streams []stream
	// entries are the nodes through which requests enter.
	entries []string
	// waiting is the queue of web at each node.
	waiting uint64
	// uses returns what an instance uses after some steps; nil for nothing.
	uses func(instance string, step int) []client.ResourceUse

	step   int
	pasts  map[string]diagnosis.Past
	trends map[string]*diagnosis.Trend
}

func (c *cluster) workload(seed uint64, streams ...stream) *workload {
	w := &workload{cluster: c, random: rand.New(rand.NewPCG(seed, 140)), streams: streams, trends: map[string]*diagnosis.Trend{}}
	w.pasts = map[string]diagnosis.Past{"n1": {}, "n2": {}, "n3": {}}
	w.entries = []string{"n1", "n2", "n3"}
	c.traffic = w.sample
	return w
}

// each returns the same stream for some instances.
func each(s stream, instances ...string) (list []stream) {
	for _, s.instance = range instances {
		list = append(list, s)
	}
	return list
}

func allOfWeb(s stream) []stream { return each(s, "web-1", "web-2", "web-3") }

func (w *workload) sample(node string) diagnosis.Sample {
	s := diagnosis.Sample{End: w.in.Now.Unix(), Groups: map[string]diagnosis.Flow{}, Instances: map[string]diagnosis.Flow{}, Parts: map[string]diagnosis.Flow{}}
	for _, st := range w.streams {
		perStep := st.perSecond * diagnosis.Step.Seconds() / float64(len(w.entries))
		for at := w.random.ExpFloat64(); at < perStep && slices.Contains(w.entries, node); at += w.random.ExpFloat64() {
			w.request(s, st)
		}
	}
	if w.waiting > 0 {
		f := s.Groups["web"]
		f.Waiting = w.waiting
		s.Groups["web"] = f
	}

	healthy, r := map[string]int{}, w.in.Reports[node]
	r.Resources, r.Usual = nil, nil
	for _, i := range w.State().Instances.All() {
		if !i.Serves() {
			continue
		}
		healthy[i.Group]++
		if i.Node == node && w.uses != nil {
			r.Resources = append(r.Resources, w.observe(w.uses(i.ID, w.step))...)
		}
	}
	if past := w.pasts[node]; past != nil {
		r.Usual = past.Observe(s, w.State(), healthy)
	}
	w.in.Reports[node] = r
	return s
}

func (w *workload) observe(uses []client.ResourceUse) []client.ResourceUse {
	for k, u := range uses {
		key := u.Instance + u.Resource
		if w.trends[key] == nil {
			w.trends[key] = &diagnosis.Trend{}
		}
		uses[k] = w.trends[key].Observe(u)
	}
	return uses
}

func (w *workload) request(s diagnosis.Sample, st stream) {
	i, _ := w.State().Instances.Get(st.instance)
	hasFailed, scatter := w.random.Float64() < st.errors, math.Exp(0.4*w.random.NormFloat64())
	count := func(rows map[string]diagnosis.Flow, name string, took time.Duration) {
		f := rows[name]
		f.Requests++
		if hasFailed {
			f.Errors++
		} else {
			var m elapsed.Meter
			m.Observe(time.Duration(scatter * float64(took)))
			f.Times = f.Times.Plus(m.Take(), 1)
		}
		rows[name] = f
	}

	count(s.Groups, i.Group, st.takes)
	count(s.Parts, i.ID, st.takes-st.commit)
	if st.commit > 0 {
		count(s.Parts, diagnosis.StageRow(i.Group, "request", "program"), st.takes-st.commit)
		count(s.Parts, diagnosis.StageRow(i.Group, "request", "commit"), st.commit)
	}
	if st.asks > 0 {
		count(s.Parts, diagnosis.StageRow(i.Group, "request", "program"), st.takes-st.asks)
		count(s.Parts, diagnosis.StageRow(i.Group, "request", "asking:accounts"), st.asks)
	}
	if hasFailed {
		f := s.Groups[i.Group]
		f.Causes = map[string]uint64{cmp.Or(st.cause, "instance_5xx"): f.Errors}
		s.Groups[i.Group] = f
	}
	if f := s.Parts[i.ID]; f.Errors > 0 {
		s.Instances[i.ID] = diagnosis.Flow{Requests: f.Requests, Errors: f.Errors}
	}
}

// run lets time pass while n1 leads, and so diagnoses at each step. It returns the codes of all findings meanwhile.
func (w *workload) run(d time.Duration) (codes map[string]bool) {
	codes = map[string]bool{}
	for range d / diagnosis.Step {
		w.pass(diagnosis.Step)
		w.step++

		result, r := w.diagnose(), w.in.Reports["n1"]
		r.SlowSince = result.SlowSince
		w.in.Reports["n1"] = r
		for _, p := range append(result.Problems, result.Warnings...) {
			codes[p.Code] = true
		}
	}
	return codes
}

func (w *workload) verdict(group string) client.Verdict { return diagnosis.Judge(w.in, group) }

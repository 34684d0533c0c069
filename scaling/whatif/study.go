package whatif

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/backtest"
	"github.com/pacelinehq/paceline/scaling/history"
)

// The limits of a request.
const (
	maxChanges     = 32
	maxChangeBytes = 256
	maxPoints      = 2000
	maxSize        = 10_000
	// Within these, no product of the parameters overflows.
	minAmount, maxAmount = 1e-9, 1e15
)

const day = 24 * time.Hour

// MaxDays is the length of the longest backtest.
const MaxDays = int(backtest.MaxSpan / day)

// Subject is a group with its recorded load.
type Subject struct {
	Group string
	// Basis has the settings and the price. A MaxSize of 0 means twice what the peak needs, at least 10.
	Basis  fsm.Basis
	Series *history.Series
}

// study is a subject that is ready to be played.
type study struct {
	Subject
	Metric    string
	model     backtest.Model
	stretches []stretch
	start     time.Time // of the load, before any warm-up
	peak      float64
	report    client.Backtest
}

// Metrics returns the metrics whose sum may be a group's load, the most fitting first.
func Metrics(b *fsm.Basis, in client.BacktestInput) []string {
	if in.Metric != "" {
		return []string{in.Metric}
	}
	var names []string
	for _, p := range append(byRelevance(b.Policies), &fsm.Policy{Metric: "requests"}) {
		if p.Metric != "" && p.Metric != "responseTime" && !slices.Contains(names, p.Metric) {
			names = append(names, p.Metric)
		}
	}
	return names
}

// byRelevance returns the policies that track load first, and of each sort those that are on.
func byRelevance(policies []*fsm.Policy) []*fsm.Policy {
	rank := func(p *fsm.Policy) (n int) {
		for _, good := range []bool{p.TracksLoad(), p.On(), p.Metric == "requests", p.Type == fsm.PolicyTarget} {
			if n *= 2; !good {
				n++
			}
		}
		return n
	}
	return slices.SortedStableFunc(slices.Values(policies), func(p, q *fsm.Policy) int { return rank(p) - rank(q) })
}

// Period checks the choice of the load, and returns how much history it asks for.
func Period(in client.BacktestInput) (time.Duration, error) {
	switch most := float64(MaxDays); {
	case !(in.Days >= 0 && in.Days <= most):
		return 0, invalid("the number of days is %v; it must be greater than 0 and at most %v", in.Days, most)
	case in.Metric == "responseTime" || in.Metric != "" && !fsm.ValidMetric(in.Metric):
		return 0, invalid("%.80q cannot be summed to a load; use a metric such as requests", in.Metric)
	}
	return time.Duration(cmp.Or(in.Days, 7) * float64(day)).Round(time.Second), nil
}

func newStudy(subject Subject, in client.BacktestInput, points int) (*study, error) {
	span, err := Period(in)
	if err != nil {
		return nil, err
	}
	wanted := Metrics(&subject.Basis, in)
	at := slices.IndexFunc(wanted, func(name string) bool {
		m := subject.Series.Metric(name)
		return m != nil && slices.ContainsFunc(m.Total, isKnown)
	})
	if at < 0 {
		return nil, invalid("the load has no data for %s", strings.Join(wanted, " or ")).WithHint("choose a recorded metric with --metric")
	}
	in.Model.Shape = cmp.Or(in.Model.Shape, string(backtest.Steps))
	s := &study{Subject: subject, Metric: wanted[at], report: client.Backtest{Group: subject.Group, Metric: wanted[at], Model: in.Model}}
	if err := s.cutLoad(span); err != nil {
		return nil, err
	}
	if err := s.setModel(points); err != nil {
		return nil, err
	}
	if s.Metric != "requests" {
		s.note("%s is replayed as recorded, although a different size might have changed it; violations treat it as a request rate", s.Metric)
	}
	if need := math.Ceil(s.peak / s.model.Capacity); need > float64(s.Basis.MaxSize) {
		s.note("the peak needs %v instances, but the maximum size is %d", need, s.Basis.MaxSize)
	}
	return s, nil
}

// setModel fills in the defaults of the report's model, and checks it.
func (s *study) setModel(points int) error {
	p, m, b := &s.report.Model, backtest.DefaultModel(), &s.Basis
	if p.Capacity == nil {
		if p.Capacity = s.capacity(); p.Capacity == nil {
			return invalid("no policy defines the capacity per instance for %s", s.Metric).WithHint("set it with --capacity")
		}
	}
	if b.Price > 0 || p.Price != nil {
		b.Price = fill(&p.Price, b.Price)
	}
	m.Capacity, m.TrueShare, m.Points = *p.Capacity, fill(&p.Carries, 100)/100, points
	if p.MaxThroughput != nil {
		m.MaxThroughput = *p.MaxThroughput
	}
	fill(&p.PeerTarget, 100*backtest.PeerTarget)
	if err := cmp.Or(within("capacity", p.Capacity, minAmount, maxAmount), within("price", p.Price, minAmount, maxAmount),
		within("actual capacity percentage", p.Carries, 1, 1000), within("peer target percentage", p.PeerTarget, 1, 100),
		within("maximum throughput", p.MaxThroughput, 0, maxAmount)); err != nil {
		return err
	}
	m.Startup = fill(&p.Startup, cmp.Or(min(b.Memory.Last.Startup, fsm.Duration(time.Hour)), fsm.Duration(m.Startup))).Std()
	m.Drain = fill(&p.Drain, fsm.Duration(m.Drain)).Std()
	m.ServiceTime = fill(&p.ServiceTime, fsm.Duration(m.ServiceTime)).Std()
	m.Objective = fill(&p.Objective, fsm.Duration(m.Objective)).Std()
	m.Timeout = fill(&p.QueueTimeout, fsm.Duration(m.Timeout)).Std()
	m.MinSize = fill(&p.MinSize, b.MinSize)
	m.MaxSize = fill(&p.MaxSize, cmp.Or(b.MaxSize, max(10, m.MinSize, int(min(2*math.Ceil(s.peak/m.Capacity), maxSize)))))
	s.model, b.MinSize, b.MaxSize = m, m.MinSize, m.MaxSize
	if err := m.Validate(); err != nil {
		return invalid("%v", err)
	}
	return nil
}

// capacity returns what the current policies say that one instance carries, or nil.
func (s *study) capacity() *float64 {
	for _, p := range byRelevance(s.Basis.Policies) {
		switch {
		case p.Metric != s.Metric:
		case p.TracksLoad():
			return new(p.Target)
		case p.Metric == "cpu" || p.Metric == "memory":
			return new(100.0)
		case p.Direction == fsm.Up && p.Threshold > 0:
			s.note("using the threshold of policy %s as the capacity per instance; set the real value with --capacity", p.Name)
			return new(p.Threshold)
		}
	}
	return nil
}

// note adds a note to the report, once.
func (s *study) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.report.Notes, text) {
		s.report.Notes = append(s.report.Notes, text)
	}
}

// fill gives a missing parameter its default, and returns its value.
func fill[T any](field **T, usual T) T {
	if *field == nil {
		*field = &usual
	}
	return **field
}

func within(name string, v *float64, least, most float64) error {
	if v == nil || *v >= least && *v <= most {
		return nil
	}
	return invalid("the %s is %v; it must be between %v and %v", name, *v, least, most)
}

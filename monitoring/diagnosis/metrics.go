package diagnosis

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/phrase"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

// metricMissing reports a group that cannot follow its load. A suspension is intended, and no fault.
func metricMissing(d *diagnosis) {
	for _, g := range d.groups {
		b := d.State.BasisOf(g.Group)
		if g.Deleting || b.Suspension("", d.Now) != nil {
			continue
		}

		for _, p := range b.Policies {
			m := missingMetricOf(&b, p)
			if m.since.IsZero() || d.Now.Sub(m.since) <= m.patience() || !d.needsData(g, p, m) {
				continue
			}

			g.serverFault = m.serverFault()
			hint := m.remedy(p) + "; see: paceline group why " + g.Name
			d.report(g.Name, m.since, hint, "group %s cannot autoscale: policy %s has no data for %s%s%s",
				g.Name, p.Name, p.Metric, m.source(), because(m.reading.Problem))
			break
		}
	}
}

// missingMetric is the metric of a policy, as the last evaluation found it.
type missingMetric struct {
	// since is zero if the metric has a value.
	since   time.Time
	reading fsm.Reading
	// definition is the policy with the metric's query or formula. Without one, it is the policy that uses the metric.
	definition *fsm.Policy
}

func missingMetricOf(b *fsm.Basis, p *fsm.Policy) missingMetric {
	m := missingMetric{definition: p}
	m.reading, _ = b.Memory.Last.Reading(p.Metric)

	since := b.Memory.Last.Finding(p.Name).Since
	if since != 0 {
		m.since = time.Unix(since, 0)
	}

	k := slices.IndexFunc(b.Policies, func(other *fsm.Policy) bool { return other.DefinesMetric() && other.Metric == p.Metric })
	if k >= 0 {
		m.definition = b.Policies[k]
	}
	return m
}

// patience is how long the metric may be missing. It is short if the source is known to fail.
func (m missingMetric) patience() time.Duration {
	switch {
	case m.definition.Query != "":
		return stoppedFor + m.definition.QueryTimeout.Std()
	case m.reading.Shared && m.reading.Problem != "":
		return stoppedFor
	}
	return blindFor
}

// source continues the metric's name in a message.
func (m missingMetric) source() string {
	switch {
	case m.definition.Query != "":
		return ", which comes from Prometheus"
	case m.definition.Formula != "":
		return ", which comes from a formula"
	case fsm.IsBuiltin(m.definition.Metric):
		return ", which the nodes measure"
	}
	return ", which must be pushed"
}

// remedy says how the metric of a policy gets a value.
func (m missingMetric) remedy(p *fsm.Policy) string {
	update := "paceline policy update " + p.Group + " " + p.Name
	switch {
	case m.serverFault() != "":
		return "check the Prometheus server at the leader's --prometheus-url"
	case m.definition.Query != "":
		return "check the --query of policy " + m.definition.Name
	case strings.Contains(m.reading.Problem, phrase.UnusedMetric):
		return "correct the metric's name and group in its source or in the group's policies, or restart the source if it has stopped"
	case m.definition.Formula != "":
		return "check the inputs of the --formula of policy " + m.definition.Name
	case fsm.IsBuiltin(p.Metric):
		return "check that the group has healthy instances, and a route if the metric is about requests"
	}

	var builtin []string
	for _, known := range fsm.BuiltinMetrics() {
		builtin = append(builtin, known.Name)
	}
	if similar := spell.Nearest(p.Metric, builtin); similar != "" && m.reading.Problem == "" {
		return "push it, or use the built-in metric: " + update + " --metric " + similar
	}
	return "make its source push it, as with: paceline metrics push " + p.Group + " " + p.Metric + "=VALUE"
}

// serverFault returns the error of a query if it is about the Prometheus server and not about the query; otherwise "".
func (m missingMetric) serverFault() string {
	if m.definition.Query == "" || strings.HasPrefix(m.reading.Problem, "the query") {
		return ""
	}
	return m.reading.Problem
}

// needsData reports whether a policy could add instances, and its metric should have a value.
func (d *diagnosis) needsData(g *group, p *fsm.Policy, m missingMetric) bool {
	if p.TracksLoad() {
		return true
	}
	if !p.IsStep() || !p.On() || p.Direction != fsm.Up || g.MinSize == g.MaxSize {
		return false
	}

	// A service without requests has no response time.
	lacksResponses := p.Metric == "responseTime" || strings.Contains(m.reading.Problem, "its input responseTime has no samples")
	if g.Service != nil && lacksResponses {
		return false
	}

	// Only healthy instances are measured, or push. Their absence is intended, or other findings report it.
	isFromOutside := m.definition.Query != "" || (m.reading.Shared && !fsm.IsBuiltin(p.Metric))
	return isFromOutside || d.Now.Sub(cmp.Or(g.servingSince(), d.Now)) > blindFor
}

// firstWithServerFault returns the finding of the first group whose query has the same error of the server as this group's.
func (d *diagnosis) firstWithServerFault(g *group) identity {
	if g.serverFault == "" {
		return identity{}
	}

	k := slices.IndexFunc(d.groups, func(other *group) bool { return other.serverFault == g.serverFault })
	return d.firstFound(d.groups[k].Name, "metric_missing")
}

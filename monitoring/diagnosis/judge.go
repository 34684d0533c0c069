package diagnosis

import (
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
)

// Judge returns the verdict that [Diagnose] has on a group, with the measurements that it rests on.
func Judge(in Input, name string) client.Verdict {
	d := diagnose(in)
	g := d.groupNamed[name]
	if g == nil {
		return client.Verdict{}
	}

	var v client.Verdict
	for _, p := range slices.Concat(d.result.Problems, d.result.Warnings) {
		if p.Name == name && p.Code == g.judgedBy {
			v = client.Verdict{Place: g.verdict.place, Cause: g.verdict.cause, CapacityHelps: g.verdict.helps, Hint: p.Hint, Since: p.Since}
			v.Symptom, v.Instances = strings.TrimSuffix(p.Message, "; "+v.Cause), strings.Fields(g.verdict.instances)
		}
	}

	add := func(row client.VerdictRow, s series, usual Usual) {
		if f := s.sumSince(time.Time{}); f.Requests > 0 {
			row.Count, row.Errors, row.TypicalMs, row.UsualMs = f.Requests, f.Errors, milliseconds(f.Times.Typical()), milliseconds(usual.Times.Typical())
			v.Rows = append(v.Rows, row)
		}
	}

	add(client.VerdictRow{Kind: durablekeys.KindRequest}, d.table.groups[name], d.usualOf(name))
	for _, row := range slices.Sorted(maps.Keys(d.table.parts)) {
		if words := strings.Fields(row); len(words) == 3 && words[0] == name {
			add(client.VerdictRow{Kind: words[1], Stage: words[2]}, d.table.parts[row], d.usualOf(row))
		}
	}
	for _, i := range g.instances {
		add(client.VerdictRow{Kind: durablekeys.KindRequest, Stage: "program", Instance: i.ID, Node: i.Node}, d.table.parts[i.ID], Usual{})
		for _, u := range d.Reports[i.Node].Resources {
			if u.Instance == i.ID {
				u.Near = d.isNearLimit(g, u) || (v.Symptom != "" && shareOf(u) > nearShare)
				v.Resources = append(v.Resources, u)
			}
		}
	}
	return v
}

func milliseconds(d time.Duration) float64 { return math.Round(d.Seconds()*1e5) / 100 }

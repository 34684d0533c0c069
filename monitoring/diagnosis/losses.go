package diagnosis

import (
	"fmt"
	"strings"
	"time"
)

// The codes for changes that a node has given up.
const (
	changesLost    = "changes_lost"
	changesInDoubt = "changes_in_doubt"
)

// maxLostNames bounds each list of names in a report, so that a notification has room for both.
const maxLostNames = 8

// Loss is a part of a node's history that the cluster lacks, because a voter's disk was reverted.
type Loss struct {
	At time.Time `json:"at"`
	// Dir is where the node has saved it.
	Dir string `json:"dir"`
	// IsCommitted says that some of it is known to have been committed, and IsPartial that names may be missing.
	IsCommitted bool  `json:"committed,omitempty"`
	IsPartial   bool  `json:"partial,omitempty"`
	Revocations Names `json:"revocations,omitzero"`
	Changes     Names `json:"changes,omitzero"`
}

// Names are the first names of a list, and its length.
type Names struct {
	First []string `json:"first,omitempty"`
	Count int      `json:"count,omitempty"`
}

// FirstNames shortens a list for a report.
func FirstNames(all []string) Names {
	return Names{First: all[:min(len(all), maxLostNames)], Count: len(all)}
}

func (n Names) plus(other Names) Names {
	sum := FirstNames(append(n.First[:len(n.First):len(n.First)], other.First...))
	sum.Count = n.Count + other.Count
	return sum
}

// text lists the names, or only counts them.
func (n Names) text(isNamed bool) string {
	switch {
	case !isNamed:
		return fmt.Sprint(n.Count)
	case n.Count > len(n.First):
		return fmt.Sprintf("%s and %d more", strings.Join(n.First, ", "), n.Count-len(n.First))
	}
	return strings.Join(n.First, ", ")
}

// changesGivenUp reports the losses that nodes have saved. Only the node itself knows them, so a silent node's
// are unknown, and no notifier calls them resolved.
func changesGivenUp(d *diagnosis) {
	for _, n := range d.nodes {
		report := d.Reports[n.name]
		sum, dirs := Loss{IsCommitted: d.rule.Code == changesLost}, []string(nil)
		for _, l := range report.Losses {
			if l.IsCommitted == sum.IsCommitted {
				sum.At, sum.IsPartial = earliest(sum.At, l.At), sum.IsPartial || l.IsPartial
				sum.Revocations, sum.Changes = sum.Revocations.plus(l.Revocations), sum.Changes.plus(l.Changes)
				dirs = append(dirs, l.Dir)
			}
		}

		if len(dirs) > 0 {
			hint := fmt.Sprintf("repeat the changes, revocations first, then run paceline node acknowledge %s; they are saved in %s on that node; "+
				"see docs/troubleshooting.md#lost-changes", n.name, listNames(dirs))
			d.report(n.name, sum.At, hint, "node %s: %s", n.name, sum.message(d.IsForAdmin))
		} else if !report.IsRecent(d.Now) {
			d.markUnknown(n.name)
		}
	}
}

func (l Loss) message(isNamed bool) string {
	parts := []string{"it had changes that the cluster lacks, and that may have been acknowledged"}
	if l.IsCommitted {
		parts = []string{"acknowledged changes that it had are lost, probably because a voter's disk was reverted"}
	}

	if l.Revocations.Count > 0 {
		parts = append(parts, "revocations that are undone: "+l.Revocations.text(isNamed))
	}
	if l.Changes.Count > 0 {
		parts = append(parts, "changes that are undone: "+l.Changes.text(isNamed))
	}

	hasNames := len(parts) > 1
	switch {
	case l.IsPartial:
		parts = append(parts, "further changes and revocations may be lost")
	case !hasNames:
		parts = append(parts, "they concern sessions or the cluster's own records; if keys were undone too, keys_lost names their keyspaces")
	}
	if hasNames && !isNamed {
		parts = append(parts, "an admin's status names them")
	}
	return strings.Join(parts, "; ")
}

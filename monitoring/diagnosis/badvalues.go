package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

// BadValues describes the values of durable keys that a node's disk has not returned.
type BadValues struct {
	// Keyspaces are those that have had one within the last day.
	Keyspaces []string `json:"keyspaces,omitempty"`
	// Lost has, by keyspace, the quoted keys for whose values no other replica has stood in. They are users' data.
	Lost map[string]Names `json:"lost,omitempty"`
}

// Add notes the bad values of a keyspace, and the keys that they have cost.
func (b *BadValues) Add(keyspace string, lostKeys []string) {
	if !slices.Contains(b.Keyspaces, keyspace) {
		b.Keyspaces = append(b.Keyspaces, keyspace)
	}
	if len(lostKeys) == 0 {
		return
	}

	var quoted []string
	for _, key := range lostKeys {
		quoted = append(quoted, fmt.Sprintf("%q", key))
	}
	if b.Lost == nil {
		b.Lost = map[string]Names{}
	}
	b.Lost[keyspace] = FirstNames(quoted)
}

// valueDamaged reports the nodes whose disks have failed to return a value.
func valueDamaged(d *diagnosis) {
	for n, r := range d.reportingNodes {
		if keyspaces := r.BadValues.Keyspaces; len(keyspaces) > 0 {
			hint := "the node repairs its files from other replicas; check its disk and its kernel log, and replace a failing disk after paceline node drain " + n.name
			d.report(n.name, time.Time{}, hint, "node %s: its disk has damaged stored values, or failed to read them, in %s", n.name, listNames(keyspaces))
		}
	}
}

// valueLost reports the keyspaces with values that no replica returns.
func valueLost(d *diagnosis) {
	for _, k := range d.keyspaces {
		var keys Names
		var nodes []string
		for _, n := range d.nodes {
			r, has := d.recentReport(n.name)
			lost, hasLost := r.BadValues.Lost[k.Name]
			switch {
			case !has && k.IsDurableData():
				d.markUnknown(k.Name)
			case has && hasLost:
				keys = keys.union(lost)
				nodes = append(nodes, n.name)
			}
		}
		if len(nodes) == 0 {
			continue
		}

		names := "an admin's paceline status names the keys"
		if d.MayNameKeys {
			names = keys.text(true)
		}
		d.report(k.Name, time.Time{}, lostValueHint(k.Durable), "keyspace %s cannot read data of %s: it is damaged on %s, and no other replica has returned it; %s",
			k.Name, format.Count(keys.Count, "durable key"), listNames(nodes), names)
	}
}

// union counts a name once that is among the first ones of both lists.
func (n Names) union(other Names) Names {
	added := slices.DeleteFunc(slices.Clone(other.First), func(name string) bool { return slices.Contains(n.First, name) })
	return n.plus(Names{First: added, Count: other.Count - len(other.First) + len(added)})
}

func lostValueHint(group string) string {
	const hint = "start the nodes that are down, and do not restart one that has the damage. If no replica is left, replace each key with `paceline durable restore GROUP FILE KEY`, " +
		"or delete it with `paceline durable delete GROUP KEY --discard-messages`; see docs/troubleshooting.md#a-damaged-value"
	if group == "" { // the keyspace is a reshard's target, or is being restored
		return hint
	}
	return strings.ReplaceAll(hint, "GROUP", group)
}

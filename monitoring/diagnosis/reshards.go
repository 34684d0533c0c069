package diagnosis

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// countNewLayout counts the shards that a reshard fills; nil if none does.
func (d *diagnosis) countNewLayout(k *fsm.Keyspace) *keyspace {
	target, exists := d.State.ReshardTarget(k)
	if !exists {
		return nil
	}

	var filled []fsm.Replicas
	for n, shard := range d.State.ReplicasOf(target.Name) {
		if k.Reshard.Fills(n) {
			filled = append(filled, shard)
		}
	}

	layout := &keyspace{Keyspace: target, faulty: map[string]time.Time{}}
	d.countReplicas(layout, filled)
	return layout
}

// reshardObstacle says why the new layout cannot be filled or switched to; "" if it can. Faults of the present
// layout have their own findings.
func (k *keyspace) reshardObstacle() string {
	l := k.newLayout
	if l == nil {
		return ""
	}

	cause, _ := l.faults()
	switch {
	case l.damaged+l.unserved > 0:
		return fmt.Sprintf("its new layout has %s without a leader%s", format.Count(l.damaged+l.unserved, "shard"), cause)
	case l.unwritable > 0:
		return fmt.Sprintf("its new layout has %s with fewer than %s in sync%s", format.Count(l.unwritable, "shard"), format.Count(l.MinInSync, "replica"), cause)
	}
	return ""
}

func reshardStuck(d *diagnosis) {
	for _, k := range d.keyspaces {
		if k.newLayout == nil {
			continue
		}

		hint := fmt.Sprintf("%s; to give up: paceline keyspace reshard %s --abort", k.statusHint(), k.Name)
		if obstacle := k.reshardObstacle(); obstacle != "" {
			since, hasLasted := d.lasted(reshardBlocked, k.Name, usualCopy)
			if hasLasted {
				d.report(k.Name, since, hint, "the reshard of keyspace %s is stuck: %s", k.Name, obstacle)
			}
		}
		if d.Now.Sub(k.Reshard.StartedAt) >= usualReshard {
			d.report(k.Name, k.Reshard.StartedAt, hint, "the reshard of keyspace %s has not finished in %.0f minutes", k.Name, usualReshard.Minutes())
		}
	}
}

// reshardAborted leaves out aborts without a reason, which a client has asked for.
func reshardAborted(d *diagnosis) {
	for _, k := range d.keyspaces {
		r := k.Reshard
		if r == nil || r.State != fsm.ReshardAborted || r.Reason == "" || d.Now.Sub(r.EndedAt) > abortTold {
			continue
		}

		d.report(k.Name, r.EndedAt, "the keyspace keeps its layout and its keys; remove the cause, and reshard it again",
			"the reshard of keyspace %s was aborted: %s", k.Name, r.Reason)
	}
}

// Package outage finds the failures of nodes and of linked groups that can explain a group's errors.
//
// While a rollout or its watch judges a version, such a failure postpones the verdict. It never passes the version,
// because a new version can break its own database.
package outage

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Linger is how long after an outage its errors can still raise a suspicion: the proxies' longest window, and a margin.
const Linger = 2*time.Minute + 15*time.Second

// Outage is a recent failure beneath a group. The zero value is none.
type Outage struct {
	// Cause names the failure, as in "node n2 was not responding".
	Cause string
	// Until is when the failure stops explaining errors. It moves on while the failure lasts.
	Until time.Time
	// HasHurt reports whether the group has failed during the outage.
	HasHurt bool
	// FailsOld reports whether the outage is still going on, and the old version fails in it too.
	FailsOld bool
	// LinkDownSince is when a linked group was first seen without a healthy instance; zero while all have one.
	LinkDownSince time.Time
}

// Symptoms are what the proxies and the status show of one group.
type Symptoms struct {
	// Fails reports whether the group's requests or instances fail, in any version.
	Fails bool
	// OldFails and OldDoesWorse are set only where the old version's own requests show it.
	OldFails, OldDoesWorse bool
}

// Tracker remembers the outages of the groups whose version is being judged. A new leader begins with an empty
// one, and finds again what the state shows. It is not safe for concurrent use.
type Tracker struct {
	recent map[string]Outage
}

// Observe returns the recent outages by group. silent lists the nodes that do not respond, although they are not down yet.
func (t *Tracker) Observe(s *fsm.State, now time.Time, silent []string, symptomsOf func(group string) Symptoms) map[string]Outage {
	f := finder{state: s, now: now, silent: silent, symptomsOf: symptomsOf}

	next := map[string]Outage{}
	for name := range s.Groups.All() {
		if s.Comparison(name).IsZero() {
			continue
		}

		o := f.update(name, t.recent[name])
		if o.Until.After(now) {
			next[name] = o
		}
	}

	t.recent = next
	return maps.Clone(next)
}

// finder looks for outages in one state.
type finder struct {
	state      *fsm.State
	now        time.Time
	silent     []string
	symptomsOf func(group string) Symptoms
}

// update returns a group's outage, given the one that was known before.
func (f finder) update(group string, o Outage) Outage {
	symptoms := f.symptomsOf(group)
	cause, at := f.lastFailure(group, symptoms)
	if cause != "" && at.Add(Linger).After(o.Until) {
		o.Cause = cause
		o.Until = at.Add(Linger)
	}

	goesOn := at.Equal(f.now) && symptoms.Fails && !symptoms.OldDoesWorse
	o.FailsOld = goesOn && (o.FailsOld || symptoms.OldFails)
	o.HasHurt = o.HasHurt || symptoms.Fails

	isDown := func(name string) bool { return name != group && IsDown(f.state, name) }
	switch {
	case !slices.ContainsFunc(f.sharedLinks(f.state.Comparison(group)), isDown):
		o.LinkDownSince = time.Time{}
	case o.LinkDownSince.IsZero():
		o.LinkDownSince = f.now
	}
	return o
}

// lastFailure returns the latest failure beneath a group, and when it was last seen.
func (f finder) lastFailure(group string, symptoms Symptoms) (cause string, at time.Time) {
	linked := f.sharedLinks(f.state.Comparison(group))
	for _, name := range linked {
		// A linked group that serves may fail only because of the new version's requests.
		if IsDown(f.state, name) || (symptoms.OldFails && f.symptomsOf(name).Fails) {
			return fmt.Sprintf("the linked group %s was failing", name), f.now
		}
	}

	for _, name := range append(linked, group) {
		for _, i := range f.state.InstancesOf(name) {
			if failedAt := f.nodeFailedAt(i); failedAt.After(at) {
				cause = fmt.Sprintf("node %s was not responding", i.Node)
				at = failedAt
			}
		}
	}
	return cause, at
}

// sharedLinks returns the groups that both versions link. A link that only the new version has is that version's risk.
func (f finder) sharedLinks(c fsm.Comparison) []string {
	old := f.linksOf(c.Old)
	return slices.DeleteFunc(f.linksOf(c.New), func(name string) bool { return !slices.Contains(old, name) })
}

func (f finder) linksOf(r fsm.Release) (groups []string) {
	t, err := f.state.TemplateAt(r.Template, r.Version)
	if err != nil {
		return nil
	}

	for _, l := range t.Links {
		groups = append(groups, l.Group)
	}
	return groups
}

// IsDown reports whether a group should run, but has no healthy instance.
func IsDown(s *fsm.State, group string) bool {
	for _, i := range s.InstancesOf(group) {
		if i.Serves() {
			return false
		}
	}

	g, exists := s.Groups.Get(group)
	return exists && g.Wanted() > 0
}

// nodeFailedAt returns the last time at which an instance's node is known to have failed under it; zero for never.
func (f finder) nodeFailedAt(i *fsm.Instance) time.Time {
	switch {
	case i.State == fsm.Lost:
		return i.Since
	case i.State == fsm.Running && (f.state.IsOnDownNode(i) || slices.Contains(f.silent, i.Node)):
		return f.now
	}
	return time.Time{}
}

package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/silence"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership/shardrelease"
)

const ownerNotResponding = "owner_not_responding"

// silentOwner is a healthy owner of durable keys whose requests time out.
type silentOwner struct {
	*fsm.Instance
	verdict silence.Verdict
	since   time.Time
}

// ownersNotResponding reports an owner of durable keys that passes its health check, but responds to nothing. The leader
// replaces it if it hangs; otherwise the hint has the reason to keep it.
func ownersNotResponding(d *diagnosis) {
	for _, g := range d.groups {
		if !g.Service.IsDurable() || g.Deleting {
			continue
		}
		if !d.knowsAllOwners() {
			d.markUnknown(g.Name)
			continue
		}

		owners := d.silentOwners(g)
		if len(owners) == 0 {
			continue
		}

		o := slices.MaxFunc(owners, func(a, b silentOwner) int { return int(a.verdict - b.verdict) })
		hint := d.repairHint(g, o.Instance, true)
		if doubt := d.doubtAbout(g, o.verdict); doubt != "" {
			hint = fmt.Sprintf("it is not replaced automatically, because %s; %s", doubt, replaceByHand(o.Instance))
		} else {
			d.result.HungOwners[g.Name] = o.ID
		}

		d.report(g.Name, o.since.UTC(), hint+d.checkAdvice(g, o.Instance),
			"instance %s of group %s on node %s counts as healthy, but its requests time out, and it has responded to none for %s",
			o.ID, g.Name, o.Node, d.Now.Sub(o.since).Truncate(time.Second))
	}
}

// knowsAllOwners reports whether every node that is up has lately reported on the owners. Any of them may have had a response.
func (d *diagnosis) knowsAllOwners() bool {
	return !slices.ContainsFunc(d.nodes, func(n *node) bool {
		r := d.Reports[n.name]
		return !n.isDown() && !d.isBeingRemoved(n.name) && !r.IsRecent(d.Now)
	})
}

// silentOwners returns a group's silent owners, but for those whose node explains it.
func (d *diagnosis) silentOwners(g *group) (list []silentOwner) {
	if !g.Service.IsDurable() || !d.hasTimeouts(g) {
		return nil
	}

	var running []*fsm.Instance
	var histories []*silence.History
	for _, i := range g.instances {
		if i.State == fsm.Running {
			running, histories = append(running, i), append(histories, d.historyOf(i))
		}
	}

	timeout := g.Service.WithDefaults().Timeouts.Request.Std()
	for k, i := range running {
		if !i.Serves() || i.Outage.IsOngoing() || d.hasNodeFinding(i.Node) {
			continue
		}

		peers := slices.Concat(histories[:k], histories[k+1:])
		verdict, since := histories[k].Judge(silence.Case{Peers: peers, Timeout: timeout, After: d.undisturbedSince(g, i), Now: d.Now})
		if verdict != silence.NotSilent {
			list = append(list, silentOwner{i, verdict, since})
		}
	}
	return list
}

// hasTimeouts reports whether any proxy has had a timeout at one of a group's instances.
func (d *diagnosis) hasTimeouts(g *group) bool {
	for _, r := range d.Reports {
		if slices.ContainsFunc(g.instances, func(i *fsm.Instance) bool { return r.Owners[i.ID].TimedOut != 0 }) {
			return true
		}
	}
	return false
}

// historyOf adds up the recent reports on an owner. Timeouts at a proxy whose node has a finding may be that node's fault.
func (d *diagnosis) historyOf(i *fsm.Instance) *silence.History {
	var h silence.History
	for _, n := range d.nodes {
		r := d.Reports[n.name]
		if !r.IsRecent(d.Now) {
			continue
		}

		seen := r.Owners[i.ID]
		if seen.TimedOut != 0 && d.hasNodeFinding(n.name) {
			seen.Keys = nil
		}
		h.Add(seen, r.At.Add(-r.Took), r.At)
	}
	return &h
}

// undisturbedSince returns since when an owner, its node and the groups on which it depends have been up.
func (d *diagnosis) undisturbedSince(g *group, i *fsm.Instance) time.Time {
	since := d.steadySince(i)
	if i.Outage != nil {
		since = latest(since, i.Outage.EndedAt)
	}
	for _, other := range d.dependenciesOf(g) {
		since = latest(since, other.servingSince())
	}
	return since
}

// isInAlarm reports whether an instance is an owner that an alarm may keep from responding.
func (d *diagnosis) isInAlarm(g *group, i *fsm.Instance) bool {
	return slices.ContainsFunc(d.silentOwners(g), func(o silentOwner) bool { return o.ID == i.ID && o.verdict == silence.InAlarm })
}

// doubtAbout says why a silent owner may not hang, or returns "".
func (d *diagnosis) doubtAbout(g *group, v silence.Verdict) string {
	switch v {
	case silence.InAlarm:
		return "it may be handling an alarm or a message, whose timeout has not passed"
	case silence.OneKey:
		return "only the requests for one key have timed out"
	case silence.PeersSilent:
		return "other instances do not serve either, so they may all wait for something, such as a database"
	}

	for _, other := range d.dependenciesOf(g) {
		if slices.ContainsFunc(d.faultsForClients(other, true), func(fault identity) bool { return fault != identity{} }) {
			return "it may be waiting for group " + other.Name
		}
	}
	if shardrelease.IsSlow(d.State, g.Name) {
		return "a raised release timeout means that it may be saving or loading"
	}
	return ""
}

// checkAdvice returns the end of a hint for an instance whose health check needs no response, or "".
func (d *diagnosis) checkAdvice(g *group, i *fsm.Instance) string {
	t, err := d.State.TemplateAt(i.Template, i.Version)
	if err != nil {
		return ""
	}

	check := g.Check(t).Type
	if check != fsm.CheckTCP && check != fsm.CheckNone {
		return ""
	}
	return fmt.Sprintf("; a frozen program passes the health check %s, so respond at /healthz, and run: paceline deploy %s --check-http /healthz", check, g.Name)
}

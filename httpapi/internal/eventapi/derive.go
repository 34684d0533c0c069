package eventapi

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// EventsOf derives the events of a change set. It is a pure function of the
// change set, so that an event has the same id on every node.
func EventsOf(kinds api.Kinds, set fsm.ChangeSet) []client.Event {
	if set.Reset {
		return []client.Event{{
			ID: eventID(set.Index, 1), Index: set.Index, At: set.Time, Type: client.EventReset,
			Message: "the state was replaced by a snapshot; reload any cached state",
		}}
	}
	// Release 0.3.0 has no plain events. They come last, so that all versions give the others the same IDs.
	var out, plain []client.Event
	for _, change := range set.Changes {
		switch k := kinds.OfTable(change.Table); {
		case k == nil:
			if e, isNews := eventOf(change); isNews {
				out = append(out, e)
			}
		case k.API.Events == nil:
			plain = append(plain, k.PlainEvents(change)...)
		default:
			out = append(out, k.API.Events(change)...)
		}
		out = append(out, pinEvents(change)...)
	}

	out = append(out, plain...)
	for k := range out {
		out[k].Index, out[k].At, out[k].ID = set.Index, set.Time, eventID(set.Index, k+1)
	}
	return out
}

// eventID returns the id of the nth event of a log entry, such as "42.1".
func eventID(index uint64, n int) string {
	return strconv.FormatUint(index, 10) + "." + strconv.Itoa(n)
}

// place is where a reader is in the stream.
type place struct {
	index uint64
	n     int
}

func (p place) before(q place) bool {
	return p.index < q.index || (p.index == q.index && p.n < q.n)
}

func placeOf(id string) (place, bool) {
	a, b, ok := strings.Cut(id, ".")
	index, err := strconv.ParseUint(a, 10, 64)
	n, err2 := strconv.Atoi(b)
	return place{index, n}, ok && err == nil && err2 == nil && n >= 0
}

// eventOf turns a changed row that is of no kind into an event. Rows that say the same as
// another row of their command (a new group and its activity) give one event.
func eventOf(c fsm.Change) (client.Event, bool) {
	switch row := api.ChangedRow(c).(type) {
	case *fsm.Activity:
		return activityEvent(c, row)
	case *fsm.Instance:
		return instanceEvent(c, row)
	case *fsm.Node:
		return nodeEvent(c, row)
	case *fsm.PoolMachine:
		return machineEvent(c, row)
	case *fsm.ClusterInfo:
		return leaderEvent(c, row)
	case *fsm.Maintenance:
		return maintenanceEvent(c, row), true
	case *fsm.Rollout:
		return rolloutEvent(c, row)
	case *fsm.Run:
		return runEvent(c, row)
	case *fsm.Suspension:
		return suspensionEvent(c, row)
	case *fsm.Certificate:
		return certificateEvent(c, row)
	case *fsm.ACMEAccount:
		return acmeAccountEvent(c, row)
	case *fsm.Token:
		return api.AccessEvent(c, "token", row.Name, "changed", "revoked"), true
	case *fsm.Invitation:
		return api.AccessEvent(c, "invitation", row.ID, "used", "ended"), true
	case *fsm.Quarantined:
		return client.Event{Type: "entry.quarantined",
			Message: fmt.Sprintf("command %s in entry %d panicked and was skipped: %s", row.Command, row.Index, row.Panic)}, !c.Removed()
	}
	return client.Event{}, false
}

// heard lists the tables whose changes eventOf looks at.
var heard = []string{
	fsm.TableActivities, fsm.TableInstances, fsm.TableNodes, fsm.TableClusters, fsm.TableQuarantine, fsm.TableMaintenances, fsm.TablePoolMachines,
	fsm.TableTokens, fsm.TableInvitations, fsm.TableRollouts, fsm.TableRuns, fsm.TableSuspensions, fsm.TableCertificates, fsm.TableACMEAccounts,
}

// unheard reports whether a change never becomes an event: that of a session
// or its data, of the keys that seal cookies, of bookkeeping, of shards except their pins.
func unheard(kinds api.Kinds, c fsm.Change) bool {
	return c.Withheld() || (!slices.Contains(heard, c.Table) && kinds.OfTable(c.Table) == nil && len(pinEvents(c)) == 0)
}

func activityEvent(c fsm.Change, a *fsm.Activity) (client.Event, bool) {
	e := client.Event{Type: "group." + a.Type, Group: a.Group, Policy: a.Policy, Actor: a.Actor}
	if len(a.Instances) == 1 {
		e.Instance = a.Instances[0]
	}
	switch a.Type {
	case fsm.ActivityScaled:
		e.Message = fmt.Sprintf("group %s was scaled from %d to %d: %s", a.Group, a.From, a.To, a.Cause)
	case fsm.ActivityCreated:
		e.Message = fmt.Sprintf("group %s was created with %s", a.Group, format.Count(a.To, "instance"))
	case fsm.ActivityVolume:
		return e, false // the volume's own event reports it
	case fsm.ActivityDeleted:
		e.Message = fmt.Sprintf("group %s is being deleted", a.Group)
	case fsm.ActivityPortClosed, fsm.ActivityPortOpened, fsm.ActivitySecretChanged, fsm.ActivityKeptInternal, fsm.ActivityDisplaced, fsm.ActivityDisplacing,
		fsm.ActivityServing, fsm.ActivityNotServing, fsm.ActivityAvoided, fsm.ActivityNotAvoided:
		e.Message = fmt.Sprintf("group %s: %s", a.Group, a.Cause)
	default:
		e.Message = fmt.Sprintf("group %s: %s %s: %s", a.Group, a.Type, format.Count(a.Count, "instance"), a.Cause)
	}
	return e, !c.Removed()
}

func instanceEvent(c fsm.Change, i *fsm.Instance) (client.Event, bool) {
	if c.Removed() {
		return client.Event{}, false // an ended instance that is forgotten is no news
	}
	e := client.Event{Group: i.Group, Instance: i.ID, Node: i.Node, Template: i.Template}
	old, _ := c.Old().(*fsm.Instance)
	switch {
	case old == nil || old.State != i.State:
		e.Type = "instance." + string(i.State)
		e.Message = fmt.Sprintf("instance %s of group %s is %s on node %s%s", i.ID, i.Group, i.State, i.Node, api.Because(i.Reason))
	case old.Health != i.Health && i.Health != fsm.Unknown:
		e.Type = "instance." + string(i.Health)
		if i.HealthReason == fsm.HealthFlapping {
			e.Type = "instance." + fsm.HealthFlapping
		}
		e.Message = fmt.Sprintf("instance %s of group %s is %s%s", i.ID, i.Group, i.Health, api.Because(i.Reason))
	default:
		return e, false
	}
	return e, true
}

func nodeEvent(c fsm.Change, n *fsm.Node) (client.Event, bool) {
	e := client.Event{Node: n.Name}
	old, _ := c.Old().(*fsm.Node)
	switch {
	case c.Removed():
		e.Type, e.Message = "node.removed", fmt.Sprintf("node %s was removed", n.Name)
	case old == nil:
		e.Type, e.Message = "node.joined", fmt.Sprintf("node %s joined", n.Name)
	case old.Zone != n.Zone:
		e.Type, e.Message = "node.restarted", fmt.Sprintf("node %s restarted, and its zone changed from %q to %q", n.Name, old.Zone, n.Zone)
	case old.Incarnation != n.Incarnation:
		e.Type, e.Message = "node.restarted", fmt.Sprintf("node %s restarted", n.Name)
	case old.State != n.State:
		e.Type = "node." + string(n.State)
		e.Message = fmt.Sprintf("node %s is %s%s", n.Name, n.State, api.Because(n.Reason))
	default:
		return conditionEvent(old, n)
	}
	return e, true
}

func leaderEvent(c fsm.Change, row *fsm.ClusterInfo) (client.Event, bool) {
	e := client.Event{Type: "leader.changed", Node: row.Leader}
	old, _ := c.Old().(*fsm.ClusterInfo)
	switch {
	case old == nil || old.LeaderTerm == row.LeaderTerm:
		return e, false
	case old.Leader == row.Leader:
		e.Message = fmt.Sprintf("node %s was re-elected leader in term %d", row.Leader, row.LeaderTerm)
	case old.Leader == "":
		e.Message = fmt.Sprintf("node %s was elected leader in term %d", row.Leader, row.LeaderTerm)
	default:
		e.Message = fmt.Sprintf("node %s was elected leader in term %d, replacing %s", row.Leader, row.LeaderTerm, old.Leader)
	}
	return e, true
}

func suspensionEvent(c fsm.Change, s *fsm.Suspension) (client.Event, bool) {
	e, what := client.Event{Group: s.Group, Policy: s.Policy}, "autoscaling"
	if s.Policy != "" {
		what = "policy " + s.Policy
	}
	if s.Group != "" {
		what += " of group " + s.Group
	}
	e.Type, e.Message = "scaling.resumed", what+" was resumed"
	if old, _ := c.Old().(*fsm.Suspension); old == nil || !old.Since.Equal(s.Since) {
		e.Type, e.Actor, e.Message = "scaling.suspended", s.Actor, what+" was suspended: "+s.Reason
	}
	return e, !c.Removed()
}

func maintenanceEvent(c fsm.Change, m *fsm.Maintenance) client.Event {
	e := client.Event{Group: m.Group}
	switch {
	case c.Removed():
		e.Type = "maintenance.ended"
		e.Message = fmt.Sprintf("the maintenance of group %s has ended", m.Group)
	case c.Created():
		e.Type = "maintenance.started"
		e.Actor = m.Actor
		e.Message = fmt.Sprintf("group %s is in maintenance: its requests get 503", m.Group)
	default:
		e.Type = "maintenance.updated"
		e.Message = fmt.Sprintf("the maintenance of group %s has a new page or Retry-After", m.Group)
	}
	return e
}

// machineEvent reports that a machine of a pool has entered a state.
func machineEvent(c fsm.Change, m *fsm.PoolMachine) (client.Event, bool) {
	old, _ := c.Old().(*fsm.PoolMachine)
	if c.Removed() || (old != nil && old.State == m.State) {
		return client.Event{}, false
	}

	return client.Event{
		Type: "machine." + string(m.State), Pool: m.Pool, Node: m.ID,
		Message: fmt.Sprintf("machine %s of pool %s is %s%s", m.ID, m.Pool, m.State, api.Because(m.Reason)),
	}, true
}

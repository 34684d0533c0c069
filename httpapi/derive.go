package httpapi

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// eventsOf derives the events of a change set. It is a pure function of the
// change set, so that an event has the same id on every node.
func eventsOf(set fsm.ChangeSet) []client.Event {
	if set.Reset {
		return []client.Event{{
			ID: eventID(set.Index, 1), Index: set.Index, At: set.Time, Type: client.EventReset,
			Message: "the state was replaced by a snapshot; reload any cached state",
		}}
	}
	// Release 0.3.0 has no plain events. They come last, so that all versions give the others the same IDs.
	var out, plain []client.Event
	for _, change := range set.Changes {
		switch k := kindOfTable(change.Table); {
		case k == nil:
			if e, isNews := eventOf(change); isNews {
				out = append(out, e)
			}
		case k.events == nil:
			plain = append(plain, k.plainEvents(change)...)
		default:
			out = append(out, k.events(change)...)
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
	switch row := either(c).(type) {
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
		return accessEvent(c, "token", row.Name, "changed", "revoked"), true
	case *fsm.Invitation:
		return accessEvent(c, "invitation", row.ID, "used", "ended"), true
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
func unheard(c fsm.Change) bool {
	return c.Withheld() || (!slices.Contains(heard, c.Table) && kindOfTable(c.Table) == nil && len(pinEvents(c)) == 0)
}

func either(c fsm.Change) any {
	if !c.Removed() {
		return c.New()
	}
	return c.Old()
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
		return e, false // the volume's own event tells
	case fsm.ActivityDeleted:
		e.Message = fmt.Sprintf("group %s is being deleted", a.Group)
	case fsm.ActivityPortClosed, fsm.ActivityPortOpened, fsm.ActivitySecretChanged, fsm.ActivityKeptInternal, fsm.ActivityDisplaced, fsm.ActivityDisplacing:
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
		e.Message = fmt.Sprintf("instance %s of group %s is %s on node %s%s", i.ID, i.Group, i.State, i.Node, because(i.Reason))
	case old.Health != i.Health && i.Health != fsm.Unknown:
		e.Type = "instance." + string(i.Health)
		if i.HealthReason == fsm.HealthFlapping {
			e.Type = "instance." + fsm.HealthFlapping
		}
		e.Message = fmt.Sprintf("instance %s of group %s is %s%s", i.ID, i.Group, i.Health, because(i.Reason))
	default:
		return e, false
	}
	return e, true
}

func because(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

func nodeEvent(c fsm.Change, n *fsm.Node) (client.Event, bool) {
	e := client.Event{Node: n.Name}
	old, _ := c.Old().(*fsm.Node)
	switch {
	case c.Removed():
		e.Type, e.Message = "node.removed", fmt.Sprintf("node %s was removed", n.Name)
	case old == nil:
		e.Type, e.Message = "node.joined", fmt.Sprintf("node %s joined", n.Name)
	case old.Incarnation != n.Incarnation:
		e.Type, e.Message = "node.restarted", fmt.Sprintf("node %s restarted", n.Name)
	case old.State != n.State:
		e.Type = "node." + string(n.State)
		e.Message = fmt.Sprintf("node %s is %s%s", n.Name, n.State, because(n.Reason))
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

func groupEvent(c fsm.Change, g *fsm.Group) (client.Event, bool) {
	e := client.Event{Group: g.Name, Template: g.Template}
	old, _ := c.Old().(*fsm.Group)
	if c.Removed() {
		e.Type, e.Message = "group.removed", fmt.Sprintf("group %s was removed", g.Name)
		return e, true
	}
	if old == nil || g.Deleting {
		return e, false // its activity tells
	}
	same := *g
	same.Rollout = old.Rollout
	same.Completed, same.CheckWaived = old.Completed, old.CheckWaived
	same.Desired, same.LastScaledAt, same.WokenAt = old.Desired, old.LastScaledAt, old.WokenAt
	same.RetriedAt, same.UpdatedAt, same.Revision = old.RetriedAt, old.UpdatedAt, old.Revision
	if reflect.DeepEqual(&same, old) {
		return e, false // the group's activity tells
	}
	e.Type = "group.updated"
	e.Message = fmt.Sprintf("group %s was updated: template %s version %d, size %d to %d", g.Name, g.Template, g.Version, g.MinSize, g.MaxSize)
	return e, true
}

func templateEvent(c fsm.Change, t *fsm.Template) (client.Event, bool) {
	e := client.Event{Template: t.Name}
	switch {
	case c.Removed():
		e.Type, e.Message = "template.deleted", fmt.Sprintf("template %s was deleted", t.Name)
	case c.Created():
		e.Type, e.Message = "template.created", fmt.Sprintf("template %s was created", t.Name)
	default:
		e.Type, e.Message = "template.updated", fmt.Sprintf("template %s was updated to version %d", t.Name, t.Version)
	}
	return e, true
}

func policyEvent(c fsm.Change, p *fsm.Policy) (client.Event, bool) {
	e := client.Event{Group: p.Group, Policy: p.Name}
	old, _ := c.Old().(*fsm.Policy)
	switch {
	case c.Removed():
		e.Type, e.Message = "policy.deleted", fmt.Sprintf("policy %s of group %s was deleted", p.Name, p.Group)
	case old == nil:
		e.Type, e.Message = "policy.created", fmt.Sprintf("policy %s of group %s was created", p.Name, p.Group)
	case !old.LastTriggeredAt.Equal(p.LastTriggeredAt):
		return e, false // the group's activity tells
	default:
		e.Type, e.Message = "policy.updated", fmt.Sprintf("policy %s of group %s was updated", p.Name, p.Group)
	}
	return e, true
}

func secretEvent(c fsm.Change, s *fsm.Secret) (client.Event, bool) {
	return accessEvent(c, "secret", s.Name, "changed", "deleted"), true
}

// accessEvent tells of what lets somebody in or is kept from him; the audit trail says who
// has changed it.
func accessEvent(c fsm.Change, noun, name, changed, removed string) client.Event {
	step := changed
	switch {
	case c.Removed():
		step = removed
	case c.Created():
		step = "created"
	}
	return client.Event{Type: noun + "." + step, Message: fmt.Sprintf("%s %s was %s", noun, name, step)}
}

func keyspaceEvent(c fsm.Change, k *fsm.Keyspace) (client.Event, bool) {
	e := client.Event{Type: "keyspace.updated", Group: k.Owners, Message: fmt.Sprintf("keyspace %s was updated", k.Name)}
	switch {
	case c.Removed():
		e.Type, e.Message = "keyspace.deleted", fmt.Sprintf("keyspace %s was deleted", k.Name)
	case c.Created():
		e.Type, e.Message = "keyspace.created", fmt.Sprintf("keyspace %s was created with %s", k.Name, format.Count(k.Shards, "shard"))
		e.Message = withLayoutWarnings(e.Message, k)
	default:
		e.Message = cmp.Or(reshardNews(c.Old().(*fsm.Keyspace), k), e.Message)
	}
	return e, !k.IsReshardTarget()
}

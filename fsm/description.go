package fsm

import (
	"encoding/json"
	"strings"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// The kinds of resources that files describe.
const (
	KindTemplate = "template"
	KindGroup    = "group"
	KindPolicy   = "policy"
	KindCron     = "cron"
	KindKeyspace = "keyspace"
	KindNotifier = "notifier"
	KindPool     = "pool"
)

// describedKinds are in the order in which they need each other.
var describedKinds = []string{KindTemplate, KindGroup, KindPolicy, KindCron, KindKeyspace, KindNotifier, KindPool}

// IsAdminKind reports whether only admins may describe the resources of a kind.
func IsAdminKind(kind string) bool { return kind == KindNotifier || kind == KindPool }

// Ref identifies a resource that can be declared in a file.
type Ref struct {
	// Kind is template, group, policy, cron, keyspace, notifier or pool.
	Kind string `json:"kind"`
	// Name is the resource's name; for a policy or a cron it is GROUP/NAME.
	Name string `json:"name"`
}

// String returns the reference as in "policy/web/night".
func (r Ref) String() string { return r.Kind + "/" + r.Name }

// Scope is the name that a token must cover: the resource's own, or that of a policy's or cron's group.
func (r Ref) Scope() string {
	name, _, _ := strings.Cut(r.Name, "/")
	return name
}

func (r Ref) deletion() Command {
	switch r.Kind {
	case KindTemplate:
		return DeleteTemplate{Template: r.Name}
	case KindGroup:
		return DeleteGroup{Group: r.Name}
	case KindPolicy:
		group, name, _ := strings.Cut(r.Name, "/")
		return DeletePolicy{Group: group, Policy: name}
	case KindCron:
		group, name, _ := strings.Cut(r.Name, "/")
		return DeleteCron{Group: group, Cron: name}
	case KindNotifier:
		return DeleteNotifier{Notifier: r.Name}
	case KindPool:
		return DeleteNodePool{Pool: r.Name}
	}
	return DeleteKeyspace{Keyspace: r.Name}
}

// tableOf returns the table of one of the describedKinds.
func (s *State) tableOf(kind string) *table.Rows {
	switch kind {
	case KindTemplate:
		return table.Of(&s.Templates)
	case KindGroup:
		return table.Of(&s.Groups)
	case KindPolicy:
		return table.Of(&s.Policies)
	case KindCron:
		return table.Of(&s.Crons)
	case KindNotifier:
		return table.Of(&s.Notifiers)
	case KindPool:
		return table.Of(&s.NodePools)
	}
	return table.Of(&s.Keyspaces)
}

// Describable lists the resources that a token covers, except pools and groups that are being deleted, and the
// policies and crons of those groups, and the targets of reshards. Only admins cover notifiers and pools.
func (s *State) Describable(t *Token) (list []Ref) {
	for _, kind := range describedKinds {
		if IsAdminKind(kind) && t.Role != RoleAdmin {
			continue
		}
		for _, name := range s.tableOf(kind).Keys("") {
			r := Ref{kind, name}
			g, _ := s.Groups.Get(r.Scope())
			isLeaving := (kind == KindGroup || kind == KindPolicy || kind == KindCron) && g.Deleting
			if kind == KindPool {
				p, _ := s.NodePools.Get(name)
				isLeaving = p.Deleting
			}
			if kind == KindKeyspace {
				k, _ := s.Keyspaces.Get(name)
				isLeaving = k.IsReshardTarget()
			}
			if t.Covers(r.Scope()) && !isLeaving {
				list = append(list, r)
			}
		}
	}
	return list
}

// Export returns a description that leaves a resource as it is. It omits what the cluster may
// still change by itself, so that an old file does not undo such a change.
func (s *State) Export(r Ref) map[string]any {
	row := s.tableOf(r.Kind).Get(r.Name)
	d := describe(row)
	omit := func(field string, when bool) {
		if when {
			delete(d, field)
		}
	}
	switch row := row.(type) {
	case *Template:
		delete(d, "version")
	case *Group:
		t, ok := s.Templates.Get(row.Template)
		omit("version", ok && t.Version == row.Version)
		omit("minSize", row.EveryNode)
		omit("maxSize", row.EveryNode)
		omit("desired", row.Desired == row.MinSize || s.isAutoscaled(row.Name, nil))
	case *Policy:
		omit("threshold", !row.IsStep())
		omit("enabled", valueOr(row.Enabled, true))
		if row.IsStep() {
			d["cooldown"] = row.Cooldown // also 0, which is not the default
		}
	case *Keyspace:
		if row.IsResharding() {
			d = describe(row.WithLayout(*row.Reshard.To))
		}
		omit("replicas", row.Grows)
		omit("minInSync", row.Grows)
	}
	return d
}

// isAutoscaled reports whether a group has a policy that is neither in shadow nor about to be replaced.
// One that is off counts: switching it off in an emergency must not bring back the size in the files.
func (s *State) isAutoscaled(group string, replaced map[Ref]bool) bool {
	for key, p := range s.Policies.Prefix(group + "/") {
		if p.Mode != ModeShadow && !replaced[Ref{KindPolicy, key}] {
			return true
		}
	}
	return false
}

// describe returns the fields of a row without the cluster's own notes; nil for no row.
func describe(row any) (d map[string]any) {
	raw, _ := json.Marshal(row) // a row is an object in JSON
	_ = decodeJSON(raw, &d)
	for _, field := range []string{
		"revision", "createdAt", "updatedAt", "allowedEnv", "rollout", "deleting", "lastScaledAt", "wokenAt", "retriedAt", "secretsAt",
		"lastTriggeredAt", "id", "grows", "firstShards", "clusterId", "status", "generation", "kept", "reshard",
	} {
		delete(d, field)
	}
	return d
}

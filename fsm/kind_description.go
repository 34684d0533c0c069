package fsm

import "strings"

// IsAdminKind reports whether only admins may describe the resources of a kind.
func IsAdminKind(kind string) bool {
	k := describedKind(kind)
	return k != nil && k.isForAdmins()
}

// Ref identifies a resource that can be declared in a file.
type Ref struct {
	// Kind is the kind of resource as files name it, such as "group".
	Kind string `json:"kind"`
	// Name is the resource's name; for a policy or a cron it is GROUP/NAME, and for the ACME settings "cluster".
	Name string `json:"name"`
}

// String returns the reference as in "policy/web/night".
func (r Ref) String() string { return r.Kind + "/" + r.Name }

// Scope is the resource's own name, or that of a policy's or cron's group.
func (r Ref) Scope() string {
	name, _, _ := strings.Cut(r.Name, "/")
	return name
}

// Describable lists the resources that a token covers, except pools and groups that are being deleted, and the
// policies and crons of those groups, and the targets of reshards. Only admins cover the kinds of [IsAdminKind].
func (s *State) Describable(t *Token) (list []Ref) {
	for _, k := range kinds {
		if !k.isDescribed() || (k.isForAdmins() && t.Role != RoleAdmin) {
			continue
		}

		for _, name := range k.rows(s).Keys("") {
			r := Ref{k.Name, name}
			g, _ := s.Groups.Get(r.Scope())
			isLeaving := k.isOfGroup() && g.Deleting
			if !isLeaving && !k.isHidden(s, name) && s.CheckReach(t, r) == nil {
				list = append(list, r)
			}
		}
	}
	return list
}

// Export returns a description that leaves a resource as it is; nil if there is no such resource. It omits
// what the cluster may still change by itself, so that an old file does not undo such a change.
func (s *State) Export(r Ref) map[string]any {
	row := s.describedRow(r)
	if row == nil {
		return nil
	}
	return describedKind(r.Kind).export(s, row)
}

// describedRow returns the row of a resource, or nil.
func (s *State) describedRow(r Ref) any {
	k := describedKind(r.Kind)
	if k == nil {
		return nil
	}
	return k.rows(s).Get(r.Name)
}

func exportTemplate(_ *State, t *Template, describe func(*Template) map[string]any) map[string]any {
	d := describe(t)
	delete(d, "version")
	return d
}

func exportGroup(s *State, g *Group, describe func(*Group) map[string]any) map[string]any {
	d := describe(g)
	t, exists := s.Templates.Get(g.Template)
	omit(d, "version", exists && t.Version == g.Version)
	omit(d, "minSize", g.EveryNode)
	omit(d, "maxSize", g.EveryNode)
	omit(d, "desired", g.Desired == g.MinSize || s.isAutoscaled(g.Name, nil))
	return d
}

func exportPolicy(_ *State, p *Policy, describe func(*Policy) map[string]any) map[string]any {
	d := describe(p)
	omit(d, "threshold", !p.IsStep())
	omit(d, "enabled", valueOr(p.Enabled, true))
	if p.IsStep() {
		d["cooldown"] = p.Cooldown // also 0, which is not the default
	}
	return d
}

func exportKeyspace(s *State, k *Keyspace, describe func(*Keyspace) map[string]any) map[string]any {
	d := describe(k)
	if k.IsResharding() {
		d = describe(k.WithLayout(*k.Reshard.To))
	}
	omit(d, "replicas", k.Grows)
	omit(d, "minInSync", k.Grows)
	if k.ServesRedis() && !k.IsAtomic() && s.Level() >= LevelDefaults { // or another cluster would create it as atomic
		d["transactions"] = PerShard
	}
	return d
}

func omit(d map[string]any, field string, when bool) {
	if when {
		delete(d, field)
	}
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

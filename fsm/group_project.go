package fsm

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// The containers of a project reach each of its groups by name. A member's name begins with the project's, so one token
// pattern covers a whole project, and only a token with that pattern can add a member or give out a name.

const (
	maxAliases        = 16
	maxProjectMembers = 128
	maxHostName       = 253
)

var (
	aliasPattern = newLazyPattern(`^[a-z0-9_][a-z0-9_-]{0,62}(\.[a-z0-9_][a-z0-9_-]{0,62})*$`)
	// numericPattern matches what resolvers read as an IPv4 address.
	numericPattern = regexp.MustCompile(`^[0-9.]+$`)
)

// IsPrivate reports whether the group has ports that must not be open on a public address: it has an internal or
// restricted service, or is in a project.
func (g *Group) IsPrivate() bool { return g.Service.NeedsPrivateNodes() || g.Project != "" }

// IsUnlisted reports whether the group is hidden from clients without a token: it is private, and has no public service.
func (g *Group) IsUnlisted() bool {
	return g.Service.NeedsPrivateNodes() || (g.Project != "" && g.Service == nil)
}

// HostNames returns the names of the group in its project: its own without the project's, and its aliases.
func (g *Group) HostNames() []string {
	if g.Project == "" {
		return nil
	}
	return append([]string{strings.TrimPrefix(g.Name, g.Project+"-")}, g.Aliases...)
}

// NamesFor returns the host names that a group's containers of a template can use, each with the group that it leads to.
// The name of a set leads to PROJECT.SET; no group has a dot in its name. A name of the project hides a link's.
// Jobs have none, because nothing would answer.
func (s *State) NamesFor(g *Group, t *Template) map[string]string {
	names := map[string]string{}
	for _, l := range t.Links {
		if as := strings.ToLower(l.As); aliasPattern.MatchString(as) {
			names[as] = l.Group
		}
	}
	for _, l := range t.Links {
		names[l.Group] = l.Group
	}
	maps.DeleteFunc(names, func(_, group string) bool {
		linked, exists := s.Groups.Get(group)
		return !exists || !linked.Service.IsInternal()
	})

	for _, member := range s.members(g.Project) {
		if t, err := s.TemplateAt(member.Template, member.Version); err == nil && t.IsJob() {
			continue
		}
		for _, name := range member.HostNames() {
			if !member.Deleting || names[name] == "" { // its names are free for others
				names[name] = member.Name
			}
		}
		if member.Set != "" && (!member.Deleting || names[member.Set] == "") {
			names[member.Set] = member.Project + "." + member.Set
		}
	}
	return names
}

// members lists the groups of a project, also those that are being deleted.
func (s *State) members(project string) (list []*Group) {
	if project == "" {
		return nil
	}

	for _, g := range s.Groups.Prefix(project + "-") {
		if g.Project == project {
			list = append(list, g)
		}
	}
	return list
}

func (g *Group) validateProject(f *fieldErrors) {
	if g.Project == "" {
		f.check(len(g.Aliases) == 0, "aliases", "need a project (--project)")
		f.check(!g.AllPorts, "allPorts", "needs a project (--project)")
		return
	}

	f.name("project", g.Project)
	f.check(strings.HasPrefix(g.Name, g.Project+"-"), "project", "needs a group whose name begins with %.64q", g.Project+"-")
	if len(g.Aliases) > maxAliases {
		f.add("aliases", "has %d entries, at most %d are allowed", len(g.Aliases), maxAliases)
		return
	}

	for k, alias := range g.Aliases {
		switch {
		case len(alias) > maxHostName || !aliasPattern.MatchString(alias):
			f.add("aliases", "has %.64q, which is not a host name in lower case", alias)
		case alias == "localhost" || numericPattern.MatchString(alias):
			f.add("aliases", "has %q, which programs do not look up", alias)
		case slices.Contains(g.Aliases[:k], alias):
			f.add("aliases", "names %q twice", alias)
		}
	}
}

// checkProject checks the project and the names of a group that is being written. old is nil for a new group.
func (tx *Tx) checkProject(g, old *Group) error {
	before := valueOr(old, Group{})
	if before.Project != "" && g.Project != before.Project {
		return Errorf(Conflict, "group", g.Name, "cannot leave project %s, which keeps its ports private", before.Project).
			WithHint("keep project: %s, or delete the group", before.Project)
	}
	if g.Project == "" {
		return nil
	}

	// Patterns have no other wildcard, so one that matches this text ends in a * and matches every member.
	all := g.Project + "-*"
	isKept := g.Project == before.Project && slices.Equal(g.Aliases, before.Aliases) && g.Set == before.Set
	if !isKept && tx.mayTouch("project", all) != nil {
		return ErrNotCovered(tx.caller, "project", g.Project).
			WithHint("add groups and aliases with a token that covers %s; this token can then keep deploying", all)
	}
	if before.Project == "" {
		return cmp.Or(tx.checkCanJoin(g), tx.checkNamesAreFree(g))
	}
	return tx.checkNamesAreFree(g)
}

// checkNamesAreFree refuses a name that another member has. Members that an apply has yet to write are checked then.
func (tx *Tx) checkNamesAreFree(g *Group) error {
	others := slices.DeleteFunc(tx.members(g.Project), func(o *Group) bool { return o.Name == g.Name || o.Deleting })
	if len(others) >= maxProjectMembers {
		return Errorf(Exhausted, "project", g.Project, "has %d groups, the most that are allowed", maxProjectMembers)
	}

	names := g.HostNames()
	for _, other := range others {
		taken := other.HostNames()
		if tx.pending[Ref{KindGroup, other.Name}] {
			taken = taken[:1] // only its aliases can change
		}

		at := slices.IndexFunc(taken, func(name string) bool { return slices.Contains(names, name) })
		if at >= 0 {
			return Errorf(Conflict, "group", g.Name, "cannot be named %s in project %s: group %s has that name", taken[at], g.Project, other.Name).
				WithHint("remove the alias from one of them")
		}
		if err := tx.checkSetNames(g, other, taken); err != nil {
			return err
		}
	}
	return nil
}

// checkCanJoin refuses a group whose volumes are on a node where a member may not run: it could never launch again.
func (s *State) checkCanJoin(g *Group) error {
	n, exists := s.Nodes.Get(s.VolumeNode(g.Name))
	if !exists || !g.IsExposedOn(n) {
		return nil
	}
	return Errorf(Conflict, "group", g.Name, "cannot join project %s: its volumes are on node %s, which has no private instance address", g.Project, n.Name).
		WithHint("move them first, or give the node a private --instance-address")
}

// publishesMore reports whether a group's service makes a port public that was private in an earlier description.
func (g *Group) publishesMore(old *Group) bool {
	if g.Service == nil || g.Service.IsInternal() {
		return false
	}
	if old.Service == nil {
		return old.Project != ""
	}
	return slices.ContainsFunc(g.Service.listenersOrShared(), old.keepsPrivate)
}

// keepsPrivate reports whether a listener leads to a port that none of the group's own leads to.
func (g *Group) keepsPrivate(l Listener) bool {
	leadsThere := func(own Listener) bool { return own.TargetPort == l.TargetPort }
	return !slices.ContainsFunc(g.Service.listenersOrShared(), leadsThere)
}

// explainProject says who can reach a group after a write. old is nil for a new group.
func (i *PlanItem) explainProject(old, g *Group) {
	if old == nil {
		return
	}

	if !i.Publishes && g.publishesMore(old) {
		i.Publishes = true
		i.say("A PRIVATE PORT BECOMES PUBLIC")
	}
	if old.Project != g.Project && old.Release() == g.Release() {
		i.say("its running containers join project %s only when they are replaced: paceline group restart %s", g.Project, g.Name)
	}
}

// keepProjectsPrivate runs after a restore, so that an old snapshot publishes nothing: a group stays in the project that it
// has in the live state, old, and gets no listener for a port that is private there.
func (tx *Tx) keepProjectsPrivate(old *State) {
	for name, live := range old.Groups.All() {
		g, restored := tx.Groups.Get(name)
		if restored && g.Project == "" && live.Project != "" {
			g = tx.edit(&tx.State.Groups, g, func(g *Group) { g.Project = live.Project })
		}
		if !restored || !g.publishesMore(live) {
			continue
		}

		service := live.withoutPrivatePorts(g.Service)
		tx.edit(&tx.State.Groups, g, func(g *Group) { g.Service = service })
		tx.record(name, Activity{Type: ActivityKeptInternal, Cause: "a private port is public in the restored snapshot, and was not published"})
	}
}

// withoutPrivatePorts returns what is left of a service without the listeners for ports that the group keeps private, or nil.
func (g *Group) withoutPrivatePorts(s *Service) *Service {
	if g.Service == nil {
		return nil
	}

	left := *s
	if g.keepsPrivate(Listener{}) { // hosts and HTTPS lead to the main port as well
		left = Service{AllowFrom: s.AllowFrom}
	}

	left.Listeners = slices.DeleteFunc(slices.Clone(s.listenersOrShared()), g.keepsPrivate)
	if len(left.Listeners) == 0 { // which would stand for the shared listener
		return nil
	}
	return &left
}

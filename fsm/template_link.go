package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Instances read the address of a link once, when they start. So two rules keep every link of a group valid:
//
//   - A group gets a template version only if the services that it links exist (checkRelease).
//   - A service keeps its address while a group uses a link to it (checkKeepsAddress).
//
// An apply checks the second rule before its first write and the first one after its last, so that it can create or
// delete both ends of a link in any order.

// Link admits instances to an internal service, and gives them its address as the variables NAME_HOST, NAME_PORT and,
// for HTTP, NAME_URL.
type Link struct {
	// Group is the group of the internal service.
	Group string `json:"group"`
	// As is the NAME in the variables; by default the group's name in upper case, with underscores for dashes.
	As string `json:"as,omitempty"`
}

// MaxLinks is the maximum number of links of a template.
const MaxLinks = 64

// The suffixes of a link's variables.
const (
	hostSuffix = "_HOST"
	portSuffix = "_PORT"
	urlSuffix  = "_URL"
)

// Prefix returns the NAME in the link's variables.
func (l Link) Prefix() string {
	return cmp.Or(l.As, strings.ToUpper(strings.ReplaceAll(l.Group, "-", "_")))
}

// Variables returns the names of the variables that the link sets for a service with a listener.
func (l Link) Variables(to *InternalListener) []string {
	names := []string{l.Prefix() + hostSuffix, l.Prefix() + portSuffix}
	if to.protocol() == ProtocolHTTP {
		names = append(names, l.Prefix()+urlSuffix)
	}
	return names
}

// LinkVariables returns the variables of a template's links, for an instance that reaches its node's internal listeners
// at host, an IP address. It returns an error if this state lacks one of the services.
func (s *State) LinkVariables(t *Template, host string) (map[string]string, error) {
	urlHost := host
	if strings.Contains(host, ":") {
		urlHost = "[" + host + "]"
	}

	variables := map[string]string{}
	for _, l := range t.Links {
		g, err := s.linkedGroup(t, l)
		if err != nil {
			return nil, err
		}

		port := strconv.Itoa(g.Service.Internal.Port)
		variables[l.Prefix()+hostSuffix] = host
		variables[l.Prefix()+portSuffix] = port
		if g.Service.Internal.protocol() == ProtocolHTTP {
			variables[l.Prefix()+urlSuffix] = "http://" + urlHost + ":" + port
		}
	}
	return variables, nil
}

// linkedGroup returns the group that a link names, if it has an internal service.
func (s *State) linkedGroup(t *Template, l Link) (*Group, error) {
	g, exists := s.Groups.Get(l.Group)
	if !exists {
		return nil, Errorf(NotFound, "group", l.Group, "does not exist; template %q cannot link it", t.Name).
			WithHint("create it first (paceline deploy %s PATH --internal), or remove the link (--unlink %[1]s)", l.Group)
	}
	if !g.Service.IsInternal() {
		return nil, Errorf(Conflict, "group", l.Group, "has no internal service; template %q cannot link it", t.Name).
			WithHint("make it internal, which ends public access to it: paceline group update %s --internal", l.Group)
	}
	return g, nil
}

func (t *Template) links(group string) bool {
	return slices.ContainsFunc(t.Links, func(l Link) bool { return l.Group == group })
}

// validateLinks checks what does not depend on the linked services.
func (t *Template) validateLinks(f *fieldErrors) {
	if len(t.Links) > MaxLinks {
		f.add("links", "has %d entries, at most %d are allowed", len(t.Links), MaxLinks)
		return
	}
	f.check(len(t.Links) == 0 || t.Driver != DriverWebhook, "links", "cannot be used with the webhook driver: its machines cannot reach a node's internal listeners")

	for k, l := range t.Links {
		field, prefix := fmt.Sprintf("links.%d", k), l.Prefix()
		isSame := func(o Link) bool { return o.Prefix() == prefix }
		rename := fmt.Sprintf("choose another name (--link %s=NAME)", l.Group)

		switch {
		case !ValidName(l.Group):
			f.add(field+".group", "must be the name of a group")
		case l.As == "" && !envPattern.MatchString(prefix):
			f.add(field+".as", "is required, because a variable cannot begin with a digit (--link %s=NAME)", l.Group)
		case len(prefix) > maxName || !envPattern.MatchString(prefix):
			f.add(field+".as", "must be at most %d letters, digits and underscores, and not begin with a digit", maxName)
		case strings.HasPrefix(prefix+hostSuffix, "PACELINE_"):
			f.add(field, "to group %s would set %s, which is reserved; %s", l.Group, prefix+hostSuffix, rename)
		case slices.ContainsFunc(t.Links[:k], isSame):
			f.add(field, "to group %s would set %s, as an earlier link does; %s", l.Group, prefix+hostSuffix, rename)
		default:
			t.checkUnset(f, field, l, prefix+hostSuffix)
			t.checkUnset(f, field, l, prefix+portSuffix)
		}
	}
}

// checkUnset refuses a variable of a link that the template sets in another way.
func (t *Template) checkUnset(f *fieldErrors, field string, l Link, variable string) {
	const message = "to group %s would set %s, which is in %s as well; remove it there, or choose another name (--link %[1]s=NAME)"

	_, isInEnvironment := t.Environment[variable]
	f.check(!isInEnvironment, field, message, l.Group, variable, "the environment")

	use, isSecret := t.Secrets[variable]
	f.check(!isSecret || use.InFile(), field, message, l.Group, variable, "the secrets")
}

// checkLinks refuses a template whose links would not work.
func (s *State) checkLinks(t *Template) error {
	var f fieldErrors
	for k, l := range t.Links {
		g, err := s.linkedGroup(t, l)
		if err != nil {
			return err
		}
		if g.Deleting {
			return Errorf(Conflict, "group", l.Group, "is being deleted; template %q cannot link it", t.Name).
				WithHint("keep the group, or remove the link (--unlink %s)", l.Group)
		}
		if g.Service.Internal.protocol() == ProtocolHTTP { // beside a TCP link, NAME_URL is free for a connection string
			t.checkUnset(&f, fmt.Sprintf("links.%d", k), l, l.Prefix()+urlSuffix)
		} else {
			t.checkNoReference(&f, l.Prefix()+urlSuffix)
		}
	}
	return f.err("template", t.Name)
}

// checkRelease refuses a release that does not fit its group, or the internal services that it links.
func (s *State) checkRelease(g *Group, r Release) error {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil {
		return nil // the caller reports a missing version
	}
	return cmp.Or(checkPrivateDriver(g, t), checkDurableTemplate(g, t), checkJob(g, t), checkMemberMounts(g, t), s.checkLinks(t))
}

// checkReleases applies checkRelease to what a group launches, and to what its rollout would roll back to.
func (s *State) checkReleases(g *Group) error {
	err := cmp.Or(s.checkRelease(g, g.Release()), s.checkShares(g.Name))
	r := s.ActiveRollout(g.Name)
	if err != nil || r == nil {
		return err
	}
	return s.checkRelease(g, r.From)
}

// mayLink refuses a new link to a group that the caller's token does not cover. Links that the template has may stay, so
// a token that deploys an application needs no right to change its database.
func (tx *Tx) mayLink(t *Template) error {
	for _, l := range t.Links {
		if tx.mayTouch("group", l.Group) != nil && !tx.hasLink(t.Name, l.Group) {
			return ErrNotCovered(tx.caller, "group", l.Group).WithHint("add the link with a token that covers both groups; this token can then keep deploying")
		}
	}
	return nil
}

// hasLink reports whether a template links a group, in its current version or in one that a group is on.
func (s *State) hasLink(template, group string) bool {
	current, exists := s.Templates.Get(template)
	if exists && current.links(group) {
		return true
	}

	for _, g := range s.Groups.All() {
		if g.Template == template && s.releaseLinks(g.Release(), group) {
			return true
		}
	}
	return false
}

func (s *State) releaseLinks(r Release, group string) bool {
	t, err := s.TemplateAt(r.Template, r.Version)
	return err == nil && t.links(group)
}

// UsersOfService lists the groups that use a link to a group's service: those that launch a version with the link, would
// roll back to one, or still have an instance or a run of one.
func (s *State) UsersOfService(group string) (users []string) {
	for name, g := range s.Groups.All() {
		if s.usesLink(g, group) {
			users = append(users, name)
		}
	}
	return users
}

func (s *State) usesLink(g *Group, service string) bool {
	return slices.ContainsFunc(s.releasesInUse(g), func(r Release) bool { return s.releaseLinks(r, service) })
}

// ServiceAdmits reports whether an internal service admits the instances and runs of a group: its own, those of its
// project, and those of a group that uses a link to it. It is true if this state, which may be old, lacks either group.
func (s *State) ServiceAdmits(service, group string) bool {
	to, hasService := s.Groups.Get(service)
	from, hasGroup := s.Groups.Get(group)

	switch {
	case !hasService || !hasGroup || !to.Service.IsInternal():
		return true
	case group == service:
		return true
	case from.Project != "" && from.Project == to.Project:
		return true
	}
	return s.usesLink(from, service)
}

// RefusedGroup returns the group of an instance or a run if [State.ServiceAdmits] rules out its connections, or else "".
func (s *State) RefusedGroup(service, id string) string {
	i, err := s.InstanceOrRun(id)
	if err != nil {
		return "" // this node may be behind
	}

	// Its own release counts even if the cluster has given the instance up, and saves a scan of the group.
	if s.releaseLinks(i.Release(), service) || s.ServiceAdmits(service, i.Group) {
		return ""
	}
	return i.Group
}

func (s *State) releasesInUse(g *Group) (releases []Release) {
	add := func(r Release) {
		if !slices.Contains(releases, r) {
			releases = append(releases, r)
		}
	}

	if !g.Deleting {
		add(g.Release())
		if r := s.ActiveRollout(g.Name); r != nil {
			add(r.From)
		}
	}
	for _, i := range s.InstancesOf(g.Name) {
		if !i.State.Terminal() {
			add(i.Release())
		}
	}
	for _, r := range s.LivingRuns(g.Name) {
		add(r.Release)
	}
	return releases
}

// checkKeepsAddress refuses to give a group another service, next, if links to its present one would break. Links of
// the groups in deleted do not count.
func (s *State) checkKeepsAddress(group string, next *Service, deleted []string) error {
	g, exists := s.Groups.Get(group)
	if !exists || g.Deleting || !g.Service.IsInternal() {
		return nil
	}

	var change string
	switch have := g.Service.Internal; {
	case slices.Contains(deleted, group):
		change = "be deleted"
	case next == nil:
		change = "lose its service"
	case !next.IsInternal():
		change = "become public"
	case next.Internal.Port != 0 && next.Internal.Port != have.Port:
		change = fmt.Sprintf("leave port %d", have.Port)
	case next.Internal.protocol() != have.protocol():
		change = "change its protocol from " + have.protocol()
	default:
		return nil
	}

	users := slices.DeleteFunc(s.UsersOfService(group), func(user string) bool { return slices.Contains(deleted, user) })
	if len(users) == 0 {
		return nil
	}
	return Errorf(Conflict, "group", group, "cannot %s: it is linked by %s", change, nameGroups(users)).WithHint("%s", s.unlinkHint(users[0], group))
}

// nameGroups names the first few of some groups.
func nameGroups(names []string) string {
	const listed = 8
	switch {
	case len(names) == 1:
		return "group " + names[0]
	case len(names) > listed:
		return fmt.Sprintf("groups %s and %d more", strings.Join(names[:listed], ", "), len(names)-listed)
	}
	return "groups " + strings.Join(names, ", ")
}

// unlinkHint says how a group stops using its link to a service.
func (s *State) unlinkHint(user, service string) string {
	g, _ := s.Groups.Get(user)
	if g.Deleting {
		return fmt.Sprintf("wait until the group is gone: paceline group delete %s --wait", user)
	}
	if s.releaseLinks(g.Release(), service) {
		return fmt.Sprintf("remove the link first: paceline deploy %s --unlink %s", user, service)
	}

	for _, r := range s.LivingRuns(user) {
		if s.releaseLinks(r.Release, service) {
			return fmt.Sprintf("%s still has the link; %s", r.Title(), r.stopHint())
		}
	}
	return fmt.Sprintf("an earlier version has the link; wait until it is replaced: paceline group status %s --watch", user)
}

// checkKeepsAddresses applies checkKeepsAddress to all groups that an apply writes or deletes, before it does.
func (c ApplyDescriptions) checkKeepsAddresses(s *State) error {
	var deleted []string
	for _, r := range c.Delete {
		if r.Kind == KindGroup {
			deleted = append(deleted, r.Name)
		}
	}

	for _, name := range deleted {
		if err := s.checkKeepsAddress(name, nil, deleted); err != nil {
			return locate(err, Ref{KindGroup, name})
		}
	}
	for _, p := range c.Groups {
		if err := s.checkKeepsAddress(p.Group.Name, p.Group.Service, deleted); err != nil {
			return locate(err, Ref{KindGroup, p.Group.Name})
		}
	}
	return nil
}

// checkLinks checks the links of the templates and groups that an apply has written.
func (p *Plan) checkLinks(s *State) error {
	for _, i := range p.Items {
		if i.Result != PlanCreated && i.Result != PlanChanged {
			continue
		}

		var err error
		switch row := s.describedRow(i.Ref).(type) {
		case *Template:
			err = s.checkLinks(row)
		case *Group:
			err = s.checkReleases(row)
		}
		if err != nil {
			return locate(err, i.Ref)
		}
	}
	return nil
}

package fsm_test

import (
	"maps"
	"reflect"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// inProject is a group of the template app.
func inProject(project, name string, aliases ...string) fsm.PutGroup {
	return fsm.PutGroup{Group: fsm.Group{Name: name, Template: "app", MaxSize: 1, Project: project, Aliases: aliases}}
}

// withProjects has the projects shop and blog, which both have a db, and the internal service cache.
func withProjects(t *testing.T) *holder {
	h := withPorts(t, fsm.NewestLevel)
	h.must(
		portTemplate("app", 0), portTemplate("cache", 0), internalGroup("cache", 0, "tcp"),
		inProject("shop", "shop-db", "postgres"), inProject("shop", "shop-web"), inProject("blog", "blog-db"), inProject("", "shop-old"),
	)
	return h
}

func TestProjectRules(t *testing.T) {
	for name, c := range map[string]struct {
		put  fsm.PutGroup
		want fsm.Kind
	}{
		"a member":                   {inProject("shop", "shop-mail", "smtp_1", "mail.internal"), ""},
		"joins later":                {inProject("shop", "shop-old"), ""},
		"a name of another project":  {inProject("blog", "blog-web", "postgres"), ""},
		"without the prefix":         {inProject("shop", "mail"), fsm.Invalid},
		"an alias without a project": {inProject("", "mail", "smtp"), fsm.Invalid},
		"upper case":                 {inProject("shop", "shop-mail", "SMTP"), fsm.Invalid},
		"an address":                 {inProject("shop", "shop-mail", "10.0.0.1"), fsm.Invalid},
		"localhost":                  {inProject("shop", "shop-mail", "localhost"), fsm.Invalid},
		"another's name":             {inProject("shop", "shop-mail", "db"), fsm.Conflict},
		"another's alias":            {inProject("shop", "shop-mail", "postgres"), fsm.Conflict},
		"named like an alias":        {inProject("shop", "shop-postgres"), fsm.Conflict},
		"leaves by omission":         {inProject("", "shop-db"), fsm.Conflict},
	} {
		t.Run(name, func(t *testing.T) {
			for _, cmd := range []fsm.Command{c.put, fsm.Deploy{Group: c.put}, fsm.ApplyDescriptions{Groups: []fsm.PutGroup{c.put}}} {
				withProjects(t).wantKind(c.want, "admin", cmd)
			}
		})
	}
}

func TestApplyMovesAnAlias(t *testing.T) {
	db, cache := inProject("shop", "shop-db"), inProject("shop", "shop-cache", "postgres")
	withProjects(t).wantKind("", "admin", fsm.ApplyDescriptions{Groups: []fsm.PutGroup{db, cache}})

	db.Group.Aliases = []string{"postgres"} // unchanged, and written second
	withProjects(t).wantKind(fsm.Conflict, "admin", fsm.ApplyDescriptions{Groups: []fsm.PutGroup{db, cache}})
}

func TestOnlyATokenForTheWholeProjectGivesOutNames(t *testing.T) {
	larger := inProject("shop", "shop-web")
	larger.Group.MaxSize = 2

	for pattern, want := range map[string]fsm.Kind{"shop-*": "", "shop*": "", "shop-w*": fsm.Forbidden, "*-web": fsm.Forbidden, "shop-*b": fsm.Forbidden} {
		h := withProjects(t)
		h.must(token("team", 2, pattern, "app", "shop-new-web", "shop-old", "new-web"))
		team := h.actor("team")

		h.wantKind("", team, larger)
		h.wantKind(want, team, inProject("shop", "shop-web", "www"))
		h.wantKind(want, team, inProject("shop", "shop-new-web"))
		h.wantKind(want, team, inProject("shop", "shop-old"))
		h.wantKind(fsm.Forbidden, team, inProject("new", "new-web")) // before the project's owner has applied it
	}
}

func TestNamesFor(t *testing.T) {
	s := withProjects(t).m.State()
	for _, c := range []struct {
		group string
		links []string
		want  map[string]string
	}{
		{"shop-web", nil, map[string]string{"db": "shop-db", "postgres": "shop-db", "web": "shop-web"}},
		{"blog-db", []string{"cache=DB"}, map[string]string{"db": "blog-db", "cache": "cache"}},
		{"shop-old", []string{"cache=REDIS"}, map[string]string{"cache": "cache", "redis": "cache"}},
		{"shop-old", []string{"web", "gone"}, map[string]string{}}, // as in a restored state
	} {
		g, _ := s.Groups.Get(c.group)
		template := linking("app", c.links...).Template
		if got := s.NamesFor(g, &template); !maps.Equal(got, c.want) {
			t.Errorf("%s with links %v: %v, want %v", c.group, c.links, got, c.want)
		}
	}
}

func TestMembersArePrivate(t *testing.T) {
	public := &fsm.Node{PrivateInstances: new(false)}
	member := inProject("shop", "shop-db").Group
	if member.Allows(public) || !member.IsUnlisted() {
		t.Error("a member without a service may run on a public address, or is listed")
	}

	member.Service = &fsm.Service{}
	if member.Allows(public) || member.IsUnlisted() {
		t.Error("a member with a public service may have its other ports on a public address, or is not listed")
	}
}

func startingAfter(name string, dependencies ...string) fsm.PutGroup {
	put := inProject("", name)
	for _, group := range dependencies {
		put.Group.StartAfter = append(put.Group.StartAfter, fsm.Dependency{Group: group})
	}
	return put
}

func TestStartAfterRules(t *testing.T) {
	apply := func(groups ...fsm.PutGroup) fsm.Command { return fsm.ApplyDescriptions{Groups: groups} }
	for name, c := range map[string]struct {
		cmd  fsm.Command
		want fsm.Kind
	}{
		"a diamond":              {startingAfter("d", "b", "c"), ""},
		"a missing group":        {startingAfter("d", "typo"), fsm.NotFound},
		"itself":                 {startingAfter("d", "d"), fsm.Invalid},
		"twice":                  {startingAfter("d", "a", "a"), fsm.Invalid},
		"a cycle":                {startingAfter("a", "c"), fsm.Conflict},
		"both new":               {apply(startingAfter("x", "y"), startingAfter("y")), ""},
		"a new cycle":            {apply(startingAfter("x", "y"), startingAfter("y", "x")), fsm.Conflict},
		"reversed":               {apply(startingAfter("a", "b"), startingAfter("b")), ""},
		"a cycle with unchanged": {apply(startingAfter("a", "b"), startingAfter("b", "a")), fsm.Conflict},
	} {
		t.Run(name, func(t *testing.T) {
			h := withProjects(t)
			h.must(startingAfter("a"), startingAfter("b", "a"), startingAfter("c", "b"))
			h.wantKind(c.want, "admin", c.cmd)
		})
	}

	h := withProjects(t)
	h.must(token("team", 2, "b", "app"), startingAfter("a"), startingAfter("b", "a"))
	h.wantKind(fsm.Forbidden, h.actor("team"), startingAfter("b", "a", "cache"))
	h.must(fsm.DeleteGroup{Group: "a"})
	h.wantKind("", h.actor("team"), startingAfter("b", "a"))
}

func TestJobsHaveNoInstances(t *testing.T) {
	job := portTemplate("job", 0)
	job.Template.RunFirst = &fsm.RunSpec{OwnCommand: true}
	group := portGroup("job", 0)

	h := withProjects(t)
	h.must(job)
	h.wantKind(fsm.Invalid, "admin", group)
	h.wantKind(fsm.Invalid, "admin", fsm.ApplyDescriptions{Groups: []fsm.PutGroup{group}})

	group.Group.MaxSize = 0
	h.wantKind("", "admin", group)
}

func TestScopedTokenCannotClaimCapacityThroughRunFirst(t *testing.T) {
	withRun := func(cpu float64) fsm.Command {
		put := portTemplate("shop", 0)
		put.Template.Resources.CPU = 1
		put.Template.RunFirst = &fsm.RunSpec{Command: []string{"/migrate"}, Resources: fsm.Resources{CPU: cpu}}
		return put
	}
	group := portGroup("shop", 0)
	group.Group.Priority = 10

	h := withProjects(t)
	h.must(withRun(2), group)
	h.wantKind(fsm.Forbidden, h.actor("ci"), withRun(3))
	h.wantKind("", h.actor("ci"), withRun(1.5))
}

// Neither an old file nor an old snapshot publishes a port that only the project has now.
func TestOldDescriptionsPublishNoPortOfAProject(t *testing.T) {
	site, ssh := fsm.Listener{Port: 3000}, fsm.Listener{Port: 2222, Protocol: fsm.ProtocolTCP, TargetPort: 22}
	listening := func(listeners ...fsm.Listener) fsm.PutGroup {
		put := inProject("shop", "shop-git")
		if len(listeners) > 0 {
			put.Group.Service = &fsm.Service{Listeners: listeners}
		}
		return put
	}

	for _, c := range []struct{ old, now fsm.PutGroup }{
		{listening(site), listening()},
		{listening(site, ssh), listening(site)},
		{listening(site, ssh), listening(ssh)},
	} {
		h := withProjects(t)
		h.must(c.old)
		snapshot := h.m.State()
		h.must(c.now)

		plan, err := fsm.ApplyDescriptions{Groups: []fsm.PutGroup{c.old}}.Preview(h.m.State(), "admin")
		if err != nil || !plan.Items[0].Publishes {
			t.Errorf("the plan of the old file is %+v, %v", plan, err)
		}

		h.must(restoreCommands(snapshot, 1)...)
		if g, _ := h.m.State().Groups.Get("shop-git"); !reflect.DeepEqual(g.Service, c.now.Group.Service) {
			t.Errorf("the restored service is %+v", g.Service)
		}
	}
}

// A guest starts after the owner of its volume, whichever of them is written last.
func TestOwnerCannotStartAfterItsGuest(t *testing.T) {
	owner, guest := startingAfter("db", "site"), startingAfter("site")
	guest.Group.Template = "guest"
	mounting := func(name string, mount fsm.VolumeMount) fsm.PutTemplate {
		return fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: fsm.DriverDocker, Image: "app", Volumes: []fsm.VolumeMount{mount}}}
	}
	owner.Group.Template = "owner"

	for _, last := range []fsm.PutGroup{owner, guest} {
		h := withProjects(t)
		free := owner
		free.Group.StartAfter = nil
		h.must(mounting("owner", fsm.VolumeMount{Name: "data", Path: "/data", Shared: true}), free, mounting("guest", guestData), startingAfter("site"))
		if last.Group.Name == "db" {
			h.must(guest)
		} else {
			h.must(owner)
		}
		h.wantKind(fsm.Conflict, "admin", last)
	}
}

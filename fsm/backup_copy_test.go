package fsm_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// savedTemplate has all that a copy must not get.
func savedTemplate() fsm.Template {
	t := dumpedTemplate("saved").Template
	t.Links, t.SecurityGroups = []fsm.Link{{Group: "mail"}}, []string{"backend"}
	t.RunFirst = &fsm.RunSpec{Command: []string{"/migrate"}}
	t.Networking = &fsm.Networking{Port: 5432}
	t.Secrets = map[string]fsm.SecretUse{"PASSWORD": {Secret: "password"}}
	return t
}

func createCopy() fsm.CreateCopy {
	return fsm.CreateCopy{
		Load: fsm.PlannedLoad{Group: "copy"}, Attempt: "a", Backup: "b", Node: "n2", Template: savedTemplate(),
		Group:   fsm.Group{Name: "db", Priority: 9, Rollout: 1, Service: &fsm.Service{Hosts: []string{"db"}}},
		Secrets: []fsm.PutSecret{{Secret: "copy/password", Key: "k", Sealed: []byte("saved")}},
	}
}

func newSecuredCluster(t *testing.T) volumeCluster {
	c := newDumpedCluster(t)
	c.must(fsm.CloseCluster{Key: public(100), DataKey: "k"})
	return c
}

// serveCopy makes the copy's instance "c1" healthy.
func (c volumeCluster) serveCopy() {
	c.t.Helper()
	id := c.m.State().AttachedVolumes("copy").LoadID()
	running := reportStates("n2", "c1", fsm.Starting, fsm.Running)
	running.Reports[1].Address = "192.0.2.2:20000"

	c.must(fsm.LaunchInstances{Group: "copy", Term: 1, Launches: []fsm.Launch{{ID: "c1", Node: "n2"}}},
		fsm.ReportVolumes{Node: "n2", NodeIncarnation: 1, Reports: []fsm.VolumeReport{{Group: "copy", ID: id, Generation: 1}}}, running)
}

func newClusterWithCopy(t *testing.T) volumeCluster {
	c := newSecuredCluster(t)
	c.must(createCopy())
	c.serveCopy()
	c.must(fsm.FinishLoad{Group: "copy"})
	return c
}

func hasNothingOfCopy(t *testing.T, s *fsm.State) {
	t.Helper()
	if s.Groups.Has("copy") || s.Templates.Has("copy") || s.Secrets.Has("copy/password") || s.Instances.Has("c1") || s.IsCopy("copy") {
		t.Error("a part of the copy is left")
	}

	if vs, exists := s.VolumeSets.Get("copy"); exists && (len(vs.Volumes) > 0 || !vs.Copies[0].Deleting) {
		t.Errorf("its volumes are kept: %+v", vs)
	}
}

func TestACopyKeepsOnlyTheProgram(t *testing.T) {
	c := newClusterWithCopy(t)
	s := c.m.State()

	got, _ := s.Templates.Get("copy")
	want := dumpedTemplate("saved").Template
	want.Name, want.CopyOf, want.Version, want.CreatedAt, want.Revision = "copy", "db", 1, got.CreatedAt, got.Revision
	want.Networking, want.HealthCheck = &fsm.Networking{ContainerPort: 5432}, got.HealthCheck
	want.Secrets = map[string]fsm.SecretUse{"PASSWORD": {Secret: "copy/password"}}
	want.Environment = map[string]string{"MAIL_HOST": "isolated.invalid", "MAIL_PORT": "1", "MAIL_URL": "http://isolated.invalid:1"}
	if !reflect.DeepEqual(*got, want) || got.HealthCheck.Type != fsm.CheckTCP {
		t.Errorf("the template is\n%+v, want\n%+v", *got, want)
	}

	g, _ := s.Groups.Get("copy")
	i, _ := s.Instances.Get("c1")
	if _, isEndpoint := i.Endpoint(); isEndpoint || g.Service != nil || g.Priority != 0 || s.ActiveRollout("copy") != nil {
		t.Errorf("the group is %+v, and its instance %+v", g, i)
	}
	if slices.ContainsFunc(s.Describable(&fsm.Token{Role: fsm.RoleAdmin}), func(r fsm.Ref) bool { return r.Name == "copy" }) {
		t.Error("the copy is exported and pruned")
	}
}

func TestNoLiveInstancePassesTheCheckOfACopy(t *testing.T) {
	exec := &fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{"/ready"}}
	for name, tc := range map[string]struct {
		check     *fsm.HealthCheck
		fixedPort int
		want      string
	}{
		"own port":             {&fsm.HealthCheck{Type: fsm.CheckHTTP, Port: 80}, 80, fsm.CheckHTTP},
		"other port":           {&fsm.HealthCheck{Type: fsm.CheckHTTP, Port: 81}, 0, fsm.CheckTCP},
		"command":              {exec, 0, fsm.CheckExec},
		"command, fixed port":  {exec, 80, fsm.CheckTCP},
		"no check, fixed port": {nil, 80, fsm.CheckTCP},
		"heartbeats":           {&fsm.HealthCheck{Type: fsm.CheckTTL}, 0, fsm.CheckNone},
	} {
		cmd := createCopy()
		cmd.Unisolated, cmd.Group.Service = true, nil
		cmd.Template.Driver, cmd.Template.Command, cmd.Template.Volumes = "process", "/db", []fsm.VolumeMount{{Name: "data"}}
		cmd.Template.HealthCheck, cmd.Template.Networking.Port = tc.check, tc.fixedPort

		c := newSecuredCluster(t)
		c.must(cmd)
		got, _ := c.m.State().Templates.Get("copy")
		if check := got.CheckOrDefault(); check.Type != tc.want || check.Port != 0 || got.Networking != nil {
			t.Errorf("%s: the check is %+v, want %s on its own port", name, check, tc.want)
		}
	}
}

func TestACopyIsRefused(t *testing.T) {
	for why, change := range map[string]func(*fsm.CreateCopy){
		`group "db": already exists`:   func(c *fsm.CreateCopy) { c.Load.Group = "db" },
		`"unused": already exists`:     func(c *fsm.CreateCopy) { c.Load.Group = "unused" },
		"is not valid":                 func(c *fsm.CreateCopy) { c.Load.Group = "Copy/1" },
		"is no container":              func(c *fsm.CreateCopy) { c.Template.Driver = "process" },
		"is not ready to run":          func(c *fsm.CreateCopy) { c.Node = "n9" },
		`"copy/password": does not`:    func(c *fsm.CreateCopy) { c.Secrets = nil },
		`"password": is not one of`:    func(c *fsm.CreateCopy) { c.Secrets[0].Secret = "password" },
		"MiB of memory free":           func(c *fsm.CreateCopy) { c.Template.Resources.MemoryMiB = 1 << 20 },
		"has no restore command":       func(c *fsm.CreateCopy) { c.Template.Backup = nil },
		`volume of group "old": alrea`: func(c *fsm.CreateCopy) { c.Load.Group = "old" },
	} {
		c := newSecuredCluster(t)
		unused, old := dumpedTemplate("1"), dbGroup()
		unused.Template.Name, old.Group.Name = "unused", "old"
		c.must(unused, old, fsm.DeleteGroup{Group: "old"}, fsm.RemoveGroup{Group: "old"}, fsm.PutSecret{Secret: "password", Key: "k", Sealed: []byte("live")})

		cmd := createCopy()
		change(&cmd)
		c.refuses(cmd, why)
	}
}

func TestNoCommandEndsTheIsolationOfACopy(t *testing.T) {
	c := newClusterWithCopy(t)
	c.must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: []byte("0123456789abcdef")})) // for plans
	group := func(change func(*fsm.Group)) fsm.PutGroup {
		g, _ := c.m.State().Groups.Get("copy")
		put := fsm.PutGroup{Group: *g}
		change(&put.Group)
		return put
	}
	withService := group(func(g *fsm.Group) { g.Service = &fsm.Service{Hosts: []string{"db"}} })
	replaced, borrower, forged := dumpedTemplate("2"), dumpedTemplate("2"), dumpedTemplate("2")
	replaced.Template.Name = "copy"
	borrower.Template.Secrets = map[string]fsm.SecretUse{"PASSWORD": {Secret: "copy/password"}}
	forged.Template.CopyOf = "db"

	for _, tc := range []struct {
		cmd fsm.Command
		why string
	}{
		{withService, "cannot have a service"},
		{fsm.ApplyDescriptions{Groups: []fsm.PutGroup{withService}}, "cannot have a service"},
		{group(func(g *fsm.Group) { g.Priority = 1 }), "cannot have a priority"},
		{group(func(g *fsm.Group) { g.Template = "db" }), "cannot get another template"},
		{group(func(g *fsm.Group) { g.Name = "other" }), "no other group can use its template"},
		{replaced, "its template cannot be changed"},
		{borrower, "must be the name of a secret"},
		{forged, "copyOf"},
		{fsm.PutSecret{Secret: "copy/password", Key: "k", Sealed: []byte("x")}, "is not valid"},
		{fsm.PutCron{Cron: fsm.Cron{Group: "copy", Name: "mail", At: "* * * * *", Command: []string{"/mail"}}}, "cannot have crons"},
		{fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Owners: "copy"}}, "cannot own shards"},
		{fsm.CommitBackup{Backup: "b2", Loads: []fsm.PlannedLoad{{Group: "copy", Replaces: c.m.State().AttachedVolumes("copy").DataID()}}}, "cannot be restored into"},
	} {
		c.refuses(tc.cmd, tc.why)
		if _, err := c.m.State().Suppose(start, tc.cmd); err == nil {
			t.Errorf("a preview accepts %s", tc.cmd.Name())
		}
	}

	c.must(nodeDown("n2"))
	c.refuses(fsm.AdoptVolume{Group: "copy", Volume: "data", Node: "n1", ID: c.data().ID, Generation: 1}, "cannot adopt")
}

func TestAScopedTokenGetsNoDataOfACopy(t *testing.T) {
	c := newSecuredCluster(t)
	cmd := createCopy()
	cmd.Template.Secrets, cmd.Secrets = nil, nil
	c.must(token("ci", 1, "co*"), token("ops", 2), cmd)
	c.serveCopy()

	for _, cmd := range []fsm.Command{fsm.OpenConsole{Group: "copy", Program: "sh"}, fsm.StartRun{Group: "copy", Command: []string{"sh"}}} {
		c.wantKind(fsm.Forbidden, c.actor("ci"), cmd)
		must(t, c.ask(c.actor("ops"), cmd))
	}
}

func TestACopyIsDeletedWithAllItsParts(t *testing.T) {
	for name, end := range map[string]fsm.Command{
		"rolled back": fsm.RollBackLoad{Group: "copy", Attempt: "a"}, "drilled": fsm.FinishLoad{Group: "copy"}, "deleted": fsm.DeleteGroup{Group: "copy"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newSecuredCluster(t)
			cmd := createCopy()
			cmd.Drill = name == "drilled"
			c.must(cmd)
			c.serveCopy()

			c.refuses(fsm.RollBackLoad{Group: "copy", Attempt: "other"}, "no longer awaits")
			c.refuses(fsm.RollBackLoad{Group: "copy", Attempt: "a", Expired: true}, "is still being restored")
			c.must(end)
			c.stop("c1", "n2")
			c.must(fsm.RemoveGroup{Group: "copy"})

			hasNothingOfCopy(t, c.m.State())
			c.is(readyOnN1)
			c.must(cmd) // the name is free
		})
	}
}

func TestACopyIsNeitherSavedNorKeptByARestore(t *testing.T) {
	c := newClusterWithCopy(t)
	live := c.m.State()
	hasNothingOfCopy(t, live.ForBackup(nil))
	if !live.IsCopy("copy") || !live.Groups.Has("copy") {
		t.Fatal("the published state has changed")
	}

	c.must(slices.Collect(live.RestoreCommands())...)
	hasNothingOfCopy(t, c.m.State())
	c.is(readyOnN1)
}

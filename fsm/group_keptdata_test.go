package fsm_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// appWith returns the deploy of the group app, with volumes of the given names.
func appWith(isDurable bool, volumes ...string) fsm.Deploy {
	t := fsm.Template{Name: "app", Driver: "process", Command: fsm.SampleCommand, HealthCheck: &fsm.HealthCheck{Type: fsm.CheckTCP}}
	for _, name := range volumes {
		t.Volumes = append(t.Volumes, fsm.VolumeMount{Name: name})
	}

	g := durableGroup("app", isDurable)
	g.ChangeVolumes = true
	return fsm.Deploy{Template: &fsm.PutTemplate{Template: t}, Group: g}
}

// newPlanningCluster returns a cluster with the key that an apply needs.
func newPlanningCluster() *fsmtest.Cluster {
	c := newTickingCluster()
	c.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	return c
}

func removeGroup(c *fsmtest.Cluster, name string) {
	c.StopVolumeUsers(name)
	c.Must(fsm.DeleteGroup{Group: name}, fsm.RemoveGroup{Group: name})
}

// keptDataError returns the text and the hint of a refusal because of kept data, and "" for a success.
func keptDataError(t *testing.T, c *fsmtest.Cluster, cmd fsm.Command) string {
	t.Helper()
	_, err := c.Propose(t.Context(), cmd)
	if err == nil {
		return ""
	}

	refusal, _ := errors.AsType[*fsm.Error](err)
	if fsm.KindOf(err) != fsm.Conflict || len(refusal.Fields) != 1 || refusal.Fields[0].Field != fsm.AdoptDataField {
		t.Fatalf("%s: %v", cmd.Name(), err)
	}
	return refusal.Message + "\n" + refusal.Hint + "\n"
}

func TestNoGroupIsCreatedOverKeptData(t *testing.T) {
	withFiles := func(volumes ...string) func(*fsmtest.Cluster) {
		return func(c *fsmtest.Cluster) {
			c.Must(appWith(false, volumes...))
			c.RunOnVolumes("app", "app-1", "n1")
		}
	}
	leftovers := map[string]struct {
		leave func(*fsmtest.Cluster)
		want  string
	}{
		"nothing":          {func(c *fsmtest.Cluster) { c.Must(appWith(false)) }, ""},
		"a pending volume": {func(c *fsmtest.Cluster) { c.Must(appWith(false, "data")) }, ""},
		"keys":             {func(c *fsmtest.Cluster) { c.Must(appWith(true)) }, "first run: paceline keyspace delete app-data\n"},
		"a volume":         {withFiles("data"), "first run: paceline volume delete app/data\n"},
		"many volumes":     {withFiles("a", "b", "c", "d", "e"), "volume app/c, and 2 more"},
		"unused keys and a detached volume": {func(c *fsmtest.Cluster) {
			c.Must(appWith(true))
			withFiles("data")(c)
			c.Must(appWith(false))
		}, "first run: paceline keyspace delete app-data; paceline volume delete app/data\n"},
	}
	routes := map[string]func(fsm.Deploy) fsm.Command{
		"put":    func(d fsm.Deploy) fsm.Command { return d.Group },
		"deploy": func(d fsm.Deploy) fsm.Command { return d },
		"apply": func(d fsm.Deploy) fsm.Command {
			return fsm.ApplyDescriptions{Templates: []fsm.PutTemplate{*d.Template}, Groups: []fsm.PutGroup{d.Group}}
		},
	}

	for name, left := range leftovers {
		for route, commandOf := range routes {
			t.Run(name+"/"+route, func(t *testing.T) {
				c := newPlanningCluster()
				left.leave(c)
				removeGroup(c, "app")
				before, _ := c.State().Templates.Get("app")

				next := appWith(false) // it would use none of the data yet
				got := keptDataError(t, c, commandOf(next))
				if (got == "") != (left.want == "") || !strings.Contains(got, left.want) {
					t.Fatalf("got %q, want %q", got, left.want)
				}
				if got == "" {
					return
				}
				if after, _ := c.State().Templates.Get("app"); after.Version != before.Version || c.State().Groups.Has("app") {
					t.Error("the refusal has changed the state")
				}

				next.Group.AdoptData = true
				c.Must(commandOf(next))
				c.Must(appWith(true)) // the data is the group's own
			})
		}
	}
}

func TestKeptDataIsNotCheckedBelowItsLevel(t *testing.T) {
	for _, adopts := range []bool{false, true} {
		c := newTickingClusterAt(fsm.LevelDefaults - 1)
		c.Must(appWith(true))
		removeGroup(c, "app")

		next := appWith(true)
		next.Group.AdoptData = adopts
		if err := c.State().CheckLevel(next); err != nil {
			t.Error(err)
		}
		c.Must(next)
	}
}

func TestAnApplyCanDeleteKeptKeysAndCreateTheGroup(t *testing.T) {
	c := newPlanningCluster()
	c.Must(appWith(true))
	old, _ := c.State().DurableData("app")
	removeGroup(c, "app")

	c.Must(fsm.ApplyDescriptions{Groups: []fsm.PutGroup{appWith(true).Group}, Delete: []fsm.Ref{{Kind: fsm.KindKeyspace, Name: "app-data"}}})
	if data, exists := c.State().DurableData("app"); !exists || data.ID == old.ID {
		t.Errorf("the group has the data %+v", data)
	}
}

func TestOnlyItsOwnSetAdoptsTheDataOfAMember(t *testing.T) {
	const member = "shop-db1"
	own := fsmtest.MemberGroup(member).Set

	for set, isRefused := range map[string]bool{own: false, "other": true, "": true} {
		c := newPlanningCluster()
		c.RunMemberOnVolumes(fsmtest.MemberTemplate(member), "n1", fsm.CheckPassing)
		removeGroup(c, member)

		g := fsmtest.MemberGroup(member)
		g.Set = set
		if got := keptDataError(t, c, fsm.PutGroup{Group: g}); (got != "") != isRefused {
			t.Errorf("set %q: got %q", set, got)
		}
	}
}

func TestOnlyItsOwnComposeProjectAdoptsData(t *testing.T) {
	const name = "shop-eu-db"
	deploy := func(project string, isCompose bool) fsm.Deploy {
		template := fsm.Template{Name: name, Driver: fsm.DriverDocker, Image: "db", Networking: &fsm.Networking{ContainerPort: 80}}
		template.Container = &fsm.Container{NoPortVariable: isCompose, User: "70"}

		g := durableGroup(name, true)
		g.Group.Template, g.Group.Project = name, project
		return fsm.Deploy{Template: &fsm.PutTemplate{Template: template}, Group: g}
	}

	for title, k := range map[string]struct {
		level     int
		former    string
		next      fsm.Deploy
		isRefused bool
	}{
		"the same project":      {fsm.LevelDefaults, "shop", deploy("shop", true), false},
		"another project":       {fsm.LevelDefaults, "shop-eu", deploy("shop", true), true},
		"no project before":     {fsm.LevelDefaults, "", deploy("shop", true), true},
		"no project afterwards": {fsm.LevelDefaults, "shop", deploy("", true), true},
		"not from Compose":      {fsm.LevelDefaults, "shop", deploy("shop", false), true},
		"no record":             {fsm.LevelDefaults - 1, "shop", deploy("shop", true), false},
		"no record, no project": {fsm.LevelDefaults - 1, "", deploy("", true), true},
	} {
		t.Run(title, func(t *testing.T) {
			c := newTickingClusterAt(k.level)
			c.Must(deploy(k.former, true))
			removeGroup(c, name)
			if data, _ := c.State().DurableData(name); (data.FormerProject != "") != (k.level == fsm.LevelDefaults) {
				t.Errorf("level %d has recorded the project %q", k.level, data.FormerProject)
			}

			c.Must(fsm.RaiseLevel{To: fsm.LevelDefaults})
			c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: fsm.DurableDataName(name), QuotaMiB: 1, FormerProject: "shop"}})
			if got := keptDataError(t, c, k.next); (got != "") != k.isRefused {
				t.Errorf("got %q", got)
			}
		})
	}
}

func TestKeptKeysAreAdoptedOnlyWithTheirShardKey(t *testing.T) {
	c := newPlanningCluster()
	c.Must(appWith(true))
	removeGroup(c, "app")

	other := appWith(true)
	other.Group.AdoptData = true
	other.Group.Group.Service.RouteByShard.Key = "header:X-Tenant"
	if _, err := c.Propose(t.Context(), other); fsm.KindOf(err) != fsm.Conflict || !strings.Contains(err.Error(), "not header:X-Tenant") {
		t.Errorf("with another shard key: %v", err)
	}

	same := appWith(true)
	same.Group.AdoptData = true
	c.Must(same)
}

func TestKeptKeysAreAdoptedOnlyWithTheirStrippedPrefix(t *testing.T) {
	for name, k := range map[string]struct {
		prefix                         string
		strips, hadOtherUse, isRefused bool
	}{
		"the same prefix":                    {"/api", true, false, false},
		"another prefix of that depth":       {"/v2", true, false, false},
		"a deeper prefix":                    {"/api/v2", true, false, true},
		"no stripping":                       {"/api", false, false, true},
		"after a group without durable keys": {"/api", false, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			app := func(prefix string, strips bool) fsm.Command {
				cmd := appWith(true)
				cmd.Group.AdoptData = true
				s := cmd.Group.Group.Service
				s.RouteByShard.Key, s.PathPrefix, s.StripPathPrefix = "path:1", prefix, strips
				return cmd
			}

			c := newPlanningCluster()
			c.Must(app("/api", true))
			removeGroup(c, "app")
			if k.hadOtherUse {
				plain := appWith(false)
				plain.Group.AdoptData = true
				c.Must(plain)
				removeGroup(c, "app")
			}

			_, err := c.Propose(t.Context(), app(k.prefix, k.strips))
			if (err != nil) != k.isRefused || (err != nil && !strings.Contains(err.Error(), "path:1 after a stripped prefix of depth 1")) {
				t.Errorf("got %v", err)
			}
		})
	}
}

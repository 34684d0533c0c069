package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

var (
	sharedData = fsm.VolumeMount{Name: "data", Path: "/data", Shared: true}
	guestData  = fsm.VolumeMount{Name: "data", Path: "/srv", Owner: "db"}
	ownCache   = fsm.VolumeMount{Name: "cache", Path: "/cache"}
)

func containerTemplate(name, arg string, mounts ...fsm.VolumeMount) fsm.PutTemplate {
	put := dbTemplate(arg, mounts...)
	put.Template.Name = name
	return put
}

func groupOfOne(name string) fsm.PutGroup {
	return fsm.PutGroup{Group: fsm.Group{Name: name, Template: name, MaxSize: 1, Desired: 1}}
}

func deployOne(name, arg string, mounts ...fsm.VolumeMount) fsm.Deploy {
	return fsm.Deploy{Template: new(containerTemplate(name, arg, mounts...)), Group: groupOfOne(name)}
}

func changingVolumes(d fsm.Deploy) fsm.Deploy {
	d.Group.ChangeVolumes = true
	return d
}

func launchOn(group, id, node string) fsm.LaunchInstances {
	return fsm.LaunchInstances{Group: group, Term: 1, Launches: []fsm.Launch{{ID: id, Node: node}}}
}

// serveOnN1 launches a healthy instance on n1, and ends its group's rollout.
func (c volumeCluster) serveOnN1(group, id string) {
	c.t.Helper()
	c.must(launchOn(group, id, "n1"))
	c.createDirectories()

	end := endRollout(fsm.RolloutSucceeded)
	end.Group = group
	c.must(reportStates("n1", id, fsm.Starting, fsm.Running), end)
}

func (c volumeCluster) createDirectories() {
	c.t.Helper()
	for _, vs := range c.m.State().VolumeSets.All() {
		for _, v := range vs.Volumes {
			c.must(fsm.ReportVolumes{Node: vs.Node, NodeIncarnation: 1, Reports: []fsm.VolumeReport{{Group: vs.Group, ID: v.ID, Generation: v.Generation}}})
		}
	}
}

func (c volumeCluster) moveOf(group string) fsm.MoveAttempt {
	m := c.m.State().AttachedVolumes(group).Move
	return fsm.MoveAttempt{Group: group, Generation: m.Generation, Attempt: m.Attempt}
}

// sharingCluster has db, whose instance "first" shares volume data, and web, whose instance "guest" mounts it and some more.
func sharingCluster(t *testing.T, more ...fsm.VolumeMount) volumeCluster {
	c := emptyVolumeCluster(t)
	c.must(deployOne("db", "1", sharedData), deployOne("web", "1", append(more, guestData)...))
	c.serveOnN1("db", "first")
	c.serveOnN1("web", "guest")
	return c
}

func TestMountOptionsAndFilesAreValidated(t *testing.T) {
	digest := fsm.DigestPrefix + strings.Repeat("a", 64)
	file := func(at, name string) fsm.FileMount { return fsm.FileMount{Path: at, Artifact: digest, File: name} }
	secret := func(as, at string) map[string]fsm.SecretUse {
		return map[string]fsm.SecretUse{"key": {Secret: "key", As: as, Path: at}}
	}

	for _, c := range []struct {
		want string
		fsm.Template
	}{
		{"", fsm.Template{
			Volumes: []fsm.VolumeMount{dataMount, {Name: "inner", Path: "/data/inner", Owner: "other", ReadOnly: true}},
			Files:   []fsm.FileMount{file("/data/a.conf", "a.conf"), file("/etc/app", ""), file("/etc/app/b", "b")},
			Secrets: secret("file", "/run/secrets/key"),
		}},
		{"volumes[0].shared", fsm.Template{Volumes: []fsm.VolumeMount{{Name: "a", Path: "/a", Owner: "o", Shared: true}}}},
		{"volumes[0].seed", fsm.Template{Volumes: []fsm.VolumeMount{{Name: "a", Path: "/a", Owner: "o", Seed: digest}}}},
		{"volumes[0].owner", fsm.Template{Volumes: []fsm.VolumeMount{{Name: "a", Path: "/a", Owner: "../o"}}}},
		{"volumes[0].readOnly", fsm.Template{Driver: "process", Volumes: []fsm.VolumeMount{{Name: "a", ReadOnly: true}}}},
		{"volumes[0].overlap", fsm.Template{Networking: &fsm.Networking{Port: 80}, Volumes: []fsm.VolumeMount{{Name: "a", Path: "/a", Overlap: true}}}},
		{"backup", fsm.Template{Volumes: []fsm.VolumeMount{guestData}, Backup: &fsm.BackupCommands{Dump: []string{"d"}, Restore: []string{"r"}}}},
		{"files[0].path", fsm.Template{Driver: "process", Files: []fsm.FileMount{file("/a", "")}}},
		{"files[0].path", fsm.Template{Files: []fsm.FileMount{file("/proc/a", "")}}},
		{"files[0].path", fsm.Template{Files: []fsm.FileMount{file("", "")}}},
		{"files[0].path", fsm.Template{Volumes: []fsm.VolumeMount{dataMount}, Files: []fsm.FileMount{file("/data", "")}}},
		{"files[1].path", fsm.Template{Files: []fsm.FileMount{file("/a", "a"), file("/a/b", "")}}},
		{"files[0].file", fsm.Template{Files: []fsm.FileMount{file("/a", "..")}}},
		{"files[0].file", fsm.Template{Files: []fsm.FileMount{file("/a", "link/passwd")}}},
		{"files[0].artifact", fsm.Template{Files: []fsm.FileMount{{Path: "/a", Artifact: "/etc"}}}},
		{"secrets.key.path", fsm.Template{Secrets: secret("", "/key")}},
		{"secrets.key.path", fsm.Template{Secrets: secret("file", "/run/paceline-secrets/key")}},
	} {
		c.Name, c.Image = "t", "image"
		if c.Driver == "" {
			c.Driver = fsm.DriverDocker
		}
		if err := c.Validate(); (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v: %v, want %q", c.Template, err, c.want)
		}
	}
}

func TestMountedArtifactsCountAsUsed(t *testing.T) {
	conf, seed := fsm.DigestPrefix+strings.Repeat("a", 64), fsm.DigestPrefix+strings.Repeat("b", 64)
	put := dbTemplate("1", fsm.VolumeMount{Name: "data", Path: "/data", Seed: seed})
	put.Template.Files = []fsm.FileMount{{Path: "/etc/app", Artifact: conf}}

	c := emptyVolumeCluster(t)
	for _, digest := range []string{conf, seed} {
		c.refuses(put, digest)
		c.must(fsm.PutArtifact{Sent: true, Artifact: fsm.Artifact{Digest: digest}})
	}
	c.must(put)
	c.refuses(fsm.DeleteArtifact{Digest: conf}, "is used by")
	c.refuses(fsm.DeleteArtifact{Digest: seed}, "is used by")

	n, _ := c.m.State().Nodes.Get("n1")
	if obstacle := c.m.State().ArtifactObstacle(n, &put.Template); !strings.Contains(obstacle, "--allow-artifacts") {
		t.Errorf("a strict node has the obstacle %q", obstacle)
	}
}

func TestGuestsNeedAnOffer(t *testing.T) {
	exclusive := newVolumeCluster(t)
	exclusive.refuses(deployOne("web", "1", guestData), "does not share it")

	c := sharingCluster(t)
	process := deployOne("tool", "1", fsm.VolumeMount{Name: "data", Owner: "db"})
	process.Template.Template.Driver, process.Template.Template.Command = "process", fsm.SampleCommand
	two := deployOne("tool", "1", guestData)
	two.Group.Group.MaxSize = 2
	prune := func(groups ...string) (apply fsm.ApplyDescriptions) {
		for _, name := range groups {
			apply.Delete = append(apply.Delete, fsm.Ref{Kind: fsm.KindGroup, Name: name})
		}
		return apply
	}

	c.refuses(deployOne("tool", "1", fsm.VolumeMount{Name: "data", Path: "/d", Owner: "nobody"}), "does not exist")
	c.refuses(deployOne("tool", "1", fsm.VolumeMount{Name: "other", Path: "/d", Owner: "db"}), "does not mount it")
	c.refuses(process, "has the driver docker")
	c.refuses(two, "maxSize")
	c.refuses(deployOne("db", "2", dataMount), "is mounted by group web")
	c.refuses(changingVolumes(deployOne("db", "2")), "is mounted by group web")
	c.refuses(fsm.DeleteGroup{Group: "db"}, "is mounted by group web")
	c.refuses(prune("db"), "is mounted by group web")
	c.refuses(deployOne("web", "2"), "would no longer find its data")

	c.must(deployOne("web", "2", guestData, fsm.VolumeMount{Name: "cache", Path: "/cache", Shared: true}))
	c.refuses(deployOne("db", "2", sharedData, fsm.VolumeMount{Name: "cache", Path: "/cache", Owner: "web"}), "a guest of its own volumes")

	c.must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}), prune("db", "web"))
	c.stop("first", "n1")
	c.must(fsm.RemoveGroup{Group: "db"})
	c.refuses(fsm.DeleteVolume{Group: "db", Volume: "data"}, "is still in use by web v1")
	c.stop("guest", "n1")
	c.must(fsm.DeleteVolume{Group: "db", Volume: "data"})
}

func TestAnExclusiveVersionNeverMeetsAGuest(t *testing.T) {
	c := newVolumeCluster(t)
	c.must(deployOne("db", "2", sharedData), deployOne("web", "1", guestData))
	c.refuses(launchOn("web", "guest", "n1"), "the version that does not share")
	c.refuses(fsm.RollBackGroup{Group: "db"}, "is mounted by group web")
	c.refuses(endRollout(fsm.RolloutRollingBack), "has other volumes")

	c.stop("first", "n1")
	c.serveOnN1("db", "second")
	c.refuses(launchOn("web", "guest", "n2"), "has its volumes on node n1")
	c.serveOnN1("web", "guest")

	c.must(changingVolumes(deployOne("web", "2")), deployOne("db", "3", dataMount))
	c.stop("second", "n1")
	c.refuses(launchDB("third", "n1"), "until the guests of volume db/data have stopped")
	c.stop("guest", "n1")
	c.must(launchDB("third", "n1"))
}

func TestOnlyVersionsThatBothAllowItOverlap(t *testing.T) {
	overlapping := fsm.VolumeMount{Name: "data", Path: "/data", Overlap: true}

	c := newVolumeCluster(t)
	surge := func(id, node string) fsm.LaunchInstances {
		g, _ := c.m.State().Groups.Get("db")
		launch := launchDB(id, node)
		launch.Release = g.Release()
		return launch
	}

	c.must(deployOne("db", "2", overlapping))
	c.refuses(surge("second", "n1"), "would have 2 instances")
	c.stop("first", "n1")
	c.serveOnN1("db", "second")

	c.must(deployOne("db", "3", overlapping))
	c.refuses(surge("third", "n2"), "has its volumes on node n1")
	c.must(surge("third", "n1"), reportStates("n1", "third", fsm.Starting, fsm.Running), endRollout(fsm.RolloutRollingBack))
	c.stop("third", "n1")

	c.must(deployOne("db", "4", overlapping, ownCache))
	c.must(fsm.StopInstances{Instances: []string{"second"}})
	c.refuses(surge("fourth", "n1"), "have not terminated")
}

func TestSharingNeedsATokenForAllGroups(t *testing.T) {
	c := sharingCluster(t)
	c.must(deployOne("cron", "1", guestData), fsm.CloseCluster{Key: public(100)})
	for k, groups := range [][]string{{"db"}, {"web"}, {"db", "web"}, {"db", "web", "cron"}} {
		put := token(strings.Join(groups, "-"), byte(k+1))
		put.Token.Groups = groups
		c.must(put)
	}

	run := fsm.RunSpec{Command: []string{"sh"}}
	for _, cmd := range []fsm.Command{
		deployOne("web", "2", guestData), deployOne("db", "2", sharedData),
		fsm.StartRun{Group: "web", RunSpec: run}, fsm.StartRun{Group: "db", RunSpec: run},
		fsm.OpenConsole{Group: "web", Program: "sh"}, fsm.OpenConsole{Group: "db", Program: "sh"},
		fsm.MoveVolumes{Group: "db", To: "n2"},
	} {
		for _, name := range []string{"db", "web", "db-web"} {
			if err := c.ask(c.actor(name), cmd); fsm.KindOf(err) != fsm.Forbidden {
				t.Errorf("token %s: %+v: %v", name, cmd, err)
			}
		}
		must(t, c.ask(c.actor("db-web-cron"), cmd))
	}

	if err := c.ask(c.actor("web"), containerTemplate("web", "3", guestData)); fsm.KindOf(err) != fsm.Forbidden {
		t.Errorf("a template names an owner out of reach: %v", err)
	}
}

func TestConnectedVolumesGetOneNodeAndMoveTogether(t *testing.T) {
	c := emptyVolumeCluster(t)
	c.must(deployOne("db", "1", sharedData), deployOne("web", "1", guestData, ownCache), launchDB("first", "n2"))
	if node := c.m.State().AttachedVolumes("web").Node; node != "n2" {
		t.Errorf("the guest's own volume is on %q", node)
	}

	c = sharingCluster(t, ownCache)
	c.must(fsm.MoveVolumes{Group: "db", To: "n2"}, fsm.CancelVolumeMove{Group: "web"})
	if c.set().Move != nil {
		t.Error("a canceled move goes on in part")
	}

	c.must(fsm.MoveVolumes{Group: "db", To: "n2"})
	db, web := c.moveOf("db"), c.moveOf("web")
	c.must(fsm.FreezeVolumes{MoveAttempt: db})
	if c.set().IsFrozen() {
		t.Error("the groups stop while other volumes are still being copied")
	}

	c.must(fsm.FreezeVolumes{MoveAttempt: web}, fsm.FreezeVolumes{MoveAttempt: db})
	c.stop("first", "n1")
	c.refuses(fsm.SwitchVolumes{MoveAttempt: db}, "still has instance guest")
	c.stop("guest", "n1")
	c.must(fsm.SwitchVolumes{MoveAttempt: db}, fsm.ThawVolumes{MoveAttempt: web, Reason: "broken"}, fsm.SwitchVolumes{MoveAttempt: db})
	c.is(readyOnN1 + " copy on n2 deleting=true")
	c.must(launchOn("web", "meanwhile", "n1"))
	c.stop("meanwhile", "n1")

	db, web = c.moveOf("db"), c.moveOf("web")
	c.must(fsm.FreezeVolumes{MoveAttempt: db}, fsm.FreezeVolumes{MoveAttempt: web}, fsm.FreezeVolumes{MoveAttempt: db}, fsm.SwitchVolumes{MoveAttempt: web})
	if node := c.m.State().AttachedVolumes("web").Node; node != "n1" {
		t.Error("a set has switched on the word of an earlier attempt")
	}
	c.must(fsm.SwitchVolumes{MoveAttempt: db}, launchOn("web", "moved", "n2"))

	c.must(deployOne("other", "1", fsm.VolumeMount{Name: "logs", Path: "/logs"}), launchOn("other", "apart", "n3"))
	c.refuses(deployOne("other", "2", fsm.VolumeMount{Name: "logs", Path: "/logs"}, guestData), "needs volume other/logs on node n3 and volume db/data on node n2")
}

func TestAMoveLeavesNoCompanionBehind(t *testing.T) {
	c := sharingCluster(t, ownCache)
	c.must(fsm.MoveVolumes{Group: "db", To: "n2"})
	c.must(fsm.ThawVolumes{MoveAttempt: c.moveOf("web"), Reason: "full", Fail: true}, fsm.FreezeVolumes{MoveAttempt: c.attempt()})
	if m := c.set().Move; m.Phase != fsm.MoveFailed || !strings.Contains(m.Reason, "web/cache") {
		t.Errorf("the move is %+v", m)
	}

	c = sharingCluster(t)
	labeled := registerNode("n1", 1)
	labeled.Node.Labels = map[string]string{"gpu": "yes"}
	picky := groupOfOne("web")
	picky.Group.NodeLabels = labeled.Node.Labels
	c.must(labeled, picky)
	c.refuses(fsm.MoveVolumes{Group: "db", To: "n2"}, "cannot run group web")
}

func TestARestoreKeepsGuestsOffUntilItHasFinished(t *testing.T) {
	restore := func(c volumeCluster) fsm.CommitBackup {
		return fsm.CommitBackup{Backup: "b", ClusterID: "c", Attempt: "a", Loads: []fsm.PlannedLoad{{Group: "db", Replaces: c.set().DataID(), Files: true}}}
	}

	c := sharingCluster(t)
	c.must(fsm.StartRun{Group: "web", Command: []string{"sh"}}, fsm.PlaceRun{Group: "web", Run: 1, ID: "run", Node: "n1", Term: 1})
	c.refuses(restore(c), "still has run 1")

	c = sharingCluster(t)
	c.must(restore(c))
	c.instanceIs("guest", fsm.Lost)
	c.createDirectories()
	c.must(fsm.ConfirmFiles{Group: "db", Attempt: "a"})
	c.refuses(launchOn("web", "early", "n1"), "waits until")

	c.must(fsm.FinishLoad{Group: "db", Volumes: c.set().LoadID()}, launchOn("web", "restored", "n1"), fsm.RevertVolumes{Group: "db"})
	c.instanceIs("restored", fsm.Lost)
	c.must(launchOn("web", "reverted", "n1"))

	c = sharingCluster(t)
	c.must(restore(c), deployOne("web", "2", guestData), fsm.RollBackLoad{Group: "db", Attempt: "a"})
	c.refuses(launchOn("web", "other", "n1"), "its guest web has another version")
}

func TestASeedIsForTheFirstVolumeOnly(t *testing.T) {
	seeded := fsm.VolumeMount{Name: "data", Path: "/data", Seed: fsm.DigestPrefix + strings.Repeat("b", 64)}
	c := emptyVolumeCluster(t)
	awaits := func(when string, want bool) {
		if c.set().AwaitsSeed(seeded) != want {
			t.Errorf("%s: the volume awaits its seed: %t", when, !want)
		}
	}

	c.must(fsm.PutArtifact{Sent: true, Artifact: fsm.Artifact{Digest: seeded.Seed}}, deployOne("db", "1", seeded))
	awaits("new", true)
	c.serveOnN1("db", "first")
	awaits("started", false)
	c.must(nodeDown("n1"), fsm.AbandonVolume{Group: "db", Volume: "data"})
	awaits("abandoned", false)
	c.must(fsm.CommitBackup{Backup: "b", ClusterID: "c", Attempt: "a", Loads: []fsm.PlannedLoad{{Group: "db", Files: true}}})
	awaits("being restored", false)
}

func TestAGuestThatMayHaveConvertedTheDataIsNotSetBack(t *testing.T) {
	c := sharingCluster(t)
	saved := c.m.State()
	c.must(deployOne("web", "2", guestData))
	c.stop("guest", "n1")

	back := fsm.Release{Template: "web", Version: 1}
	if obstacle := c.m.State().AutoRollbackObstacle("web", back); obstacle != "" {
		t.Errorf("before the new version was healthy: %s", obstacle)
	}
	c.must(launchOn("web", "newer", "n1"), reportStates("n1", "newer", fsm.Starting, fsm.Running))
	if c.m.State().AutoRollbackObstacle("web", back) == "" {
		t.Error("the guest is rolled back automatically")
	}

	c.restore(saved)
	c.instanceIs("guest", fsm.Lost)
	c.refuses(launchOn("web", "older", "n1"), "a restore set its guest web")
}

func TestACopyMountsNoLiveVolume(t *testing.T) {
	c := sharingCluster(t, ownCache)
	g, _ := c.m.State().Groups.Get("web")
	saved, _ := c.m.State().Templates.Get("web")
	c.must(fsm.CreateCopy{Load: fsm.PlannedLoad{Group: "copy", Files: true}, Attempt: "a", Backup: "b", Group: *g, Template: *saved, Node: "n1"})

	if guests := c.m.State().GuestsOf("db"); !slices.Equal(guests, []string{"web"}) {
		t.Errorf("the guests are %v", guests)
	}
}

func TestNoSetIsFrozenWhileACompanionWaitsForARun(t *testing.T) {
	c := sharingCluster(t, ownCache)
	c.must(fsm.StartRun{Group: "db", Command: []string{"sh"}}, fsm.PlaceRun{Group: "db", Run: 1, ID: "run", Node: "n1", Term: 1})
	c.must(fsm.MoveVolumes{Group: "db", To: "n2"})
	c.must(fsm.FreezeVolumes{MoveAttempt: c.moveOf("db")}, fsm.FreezeVolumes{MoveAttempt: c.moveOf("web")})
	if c.m.State().AttachedVolumes("web").IsFrozen() {
		t.Error("the guest stops for as long as the owner's run takes")
	}
}

func TestMountsInsideVolumesAreFound(t *testing.T) {
	for want, inner := range map[string]fsm.Template{
		"":        {Files: []fsm.FileMount{{Path: "/database"}}},
		"/data/f": {Files: []fsm.FileMount{{Path: "/data/f"}}},
		"/data/s": {Secrets: map[string]fsm.SecretUse{"s": {Path: "/data/s"}}},
		"/data/t": {Container: &fsm.Container{Tmpfs: []fsm.Tmpfs{{Path: "/data/t"}}}},
		"/data/v": {Volumes: []fsm.VolumeMount{{Name: "v", Path: "/data/v"}}},
	} {
		inner.Volumes = append(inner.Volumes, dataMount)
		if got := inner.MountInVolume(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

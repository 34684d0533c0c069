package fsm_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func launchOnVolumes(node, id string) fsm.ReportVolumeLaunch {
	return fsm.ReportVolumeLaunch{Node: node, NodeIncarnation: 1, Launch: id}
}

func checkedWrites(last string, found bool, failure string) fsm.ReportVolumeWrites {
	return fsm.ReportVolumeWrites{Node: "n1", NodeIncarnation: 1, Group: "db", Last: last, Found: found, Error: failure}
}

// withGoldenVolumeUse appends the commands about a launch on volumes.
func withGoldenVolumeUse(t *testing.T, log []fsm.LogEntry) []fsm.LogEntry {
	put, group, launch := dbTemplate("1", dataMount), dbGroup(), launchDB("01WRITER", "v1")
	put.Template.Name, group.Group.Name, group.Group.Template, launch.Group = "writer", "writer", "writer", "writer"
	return append(log, entryOf(t, uint64(len(log)+1), put, group, launch, reportStates("v1", "01WRITER", fsm.Starting),
		launchOnVolumes("v1", "01WRITER"), fsm.ReportVolumeWrites{Node: "v1", NodeIncarnation: 1, Group: "writer", Last: "01WRITER", Found: true}))
}

// failOnVolumes lets a launch of the group's release pass its node's gate, and fail.
func (c volumeCluster) failOnVolumes(id string) {
	c.t.Helper()
	c.must(launchDB(id, "n1"), reportStates("n1", id, fsm.Starting), launchOnVolumes("n1", id), reportStates("n1", id, fsm.Failed))
}

// newFailedDeploy returns a cluster in which the launch "second" of another command has failed.
func newFailedDeploy(t *testing.T) volumeCluster {
	c := newVolumeCluster(t)
	c.must(dbTemplate("2", dataMount), dbGroup())
	c.stop("first", "n1")
	c.failOnVolumes("second")
	return c
}

// wantOldVersion checks both ways in which the old version returns by itself. why is "" if it may.
func (c volumeCluster) wantOldVersion(why string) {
	c.t.Helper()
	fallBack := launchDB("old", "n1")
	fallBack.Release = c.m.State().ActiveRollout("db").From
	if why == "" {
		c.must(fallBack, endRollout(fsm.RolloutRollingBack))
		return
	}

	c.refuses(fallBack, why)
	c.refuses(endRollout(fsm.RolloutRollingBack), why)
	c.must(fsm.RollBackGroup{Group: "db"}, fallBack)
}

func TestOnlyAnotherProgramKeepsTheOldOneOffItsFiles(t *testing.T) {
	const written = "files changed while db v2 ran"
	for name, k := range map[string]struct {
		change func(*fsm.Template)
		why    string
	}{
		"image":      {func(t *fsm.Template) { t.Image = "postgres:19" }, written},
		"command":    {func(t *fsm.Template) { t.Command = "/upgrade" }, written},
		"args":       {func(t *fsm.Template) { t.Args = []string{"upgrade"} }, written},
		"entrypoint": {func(t *fsm.Template) { t.Container = &fsm.Container{Entrypoint: []string{"/upgrade"}} }, written},
		"variable":   {func(t *fsm.Template) { t.Environment = map[string]string{"A": "1"} }, ""},
		"memory":     {func(t *fsm.Template) { t.Resources.MemoryMiB = 64 }, ""},
		"user":       {func(t *fsm.Template) { t.Container = &fsm.Container{User: "70"} }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c, next := newVolumeCluster(t), dbTemplate("1", dataMount)
			k.change(&next.Template)
			c.must(next, dbGroup())
			c.stop("first", "n1")
			c.failOnVolumes("second")
			c.must(checkedWrites("second", true, ""))
			c.wantOldVersion(k.why)
		})
	}
}

func TestMountedCodeIsPartOfTheProgram(t *testing.T) {
	const written = "files changed while db v2 ran"
	digest := fsm.DigestPrefix + strings.Repeat("a", 64)
	for _, k := range []struct{ path, file, why string }{
		{"/app", "", written},
		{"/app.json", "", written},
		{"/app/main.py", "main.py", written},
		{"/bin/server", "server", written},
		{"/etc/redis.conf", "redis.conf", ""},
	} {
		t.Run(k.path, func(t *testing.T) {
			c, next := newVolumeCluster(t), dbTemplate("1", dataMount)
			next.Template.Files = []fsm.FileMount{{Path: k.path, Artifact: digest, File: k.file}}
			c.must(fsm.PutArtifact{Sent: true, Artifact: fsm.Artifact{Digest: digest}}, next, dbGroup())
			c.stop("first", "n1")
			c.failOnVolumes("second")
			c.must(checkedWrites("second", true, ""))
			c.wantOldVersion(k.why)
		})
	}
}

func TestTheCheckOfTheFilesDecidesAboutTheOldVersion(t *testing.T) {
	const unchecked, written = "db v2 may have written to the volume", "files changed while db v2 ran"
	clean, found := checkedWrites("second", false, ""), checkedWrites("second", true, "")
	foreign, manual := clean, dbGroup()
	foreign.Node, manual.Group.Update.AutoRollback = "n2", new(false)

	for name, k := range map[string]struct {
		then []fsm.Command
		why  string
	}{
		"no check yet":          {nil, unchecked},
		"nothing written":       {[]fsm.Command{clean}, ""},
		"written":               {[]fsm.Command{found}, written},
		"unreadable":            {[]fsm.Command{checkedWrites("second", false, "disk error")}, "could not be checked: disk error"},
		"a result is final":     {[]fsm.Command{found, clean}, written},
		"of an earlier launch":  {[]fsm.Command{checkedWrites("first", false, "")}, unchecked},
		"of another node":       {[]fsm.Command{foreign}, unchecked},
		"autoRollback is false": {[]fsm.Command{clean, manual}, "autoRollback is false"},
		"a third version":       {[]fsm.Command{found, dbTemplate("3", dataMount), dbGroup()}, written},
		"a restart":             {[]fsm.Command{found, fsm.RestartGroup{Group: "db"}}, written},
		"a restart before it":   {[]fsm.Command{fsm.RestartGroup{Group: "db"}, clean}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := newFailedDeploy(t)
			for _, command := range k.then {
				c.must(command)
			}
			c.wantOldVersion(k.why)
		})
	}
}

func TestACheckDoesNotCoverALaunchThatStillRuns(t *testing.T) {
	c := newFailedDeploy(t)
	c.must(launchDB("third", "n1"), reportStates("n1", "third", fsm.Starting), launchOnVolumes("n1", "third"))
	c.must(checkedWrites("third", false, ""), reportStates("n1", "third", fsm.Failed))

	if use := c.m.State().VolumeUseOf("db"); use.First != "second" || use.Last != "third" {
		t.Errorf("the record is %+v, want one of both launches", use)
	}
	c.wantOldVersion("may have written")
}

func TestALaunchThatARollbackHasOvertakenIsRefused(t *testing.T) {
	c := newVolumeCluster(t)
	c.must(dbTemplate("2", dataMount), dbGroup())
	c.stop("first", "n1")
	c.must(launchDB("second", "n1"), reportStates("n1", "second", fsm.Starting))
	c.refuses(launchOnVolumes("n2", "second"), "is not starting on node n2")

	c.must(endRollout(fsm.RolloutRollingBack))
	c.refuses(launchOnVolumes("n1", "second"), "is rolling back to db v1")
}

func TestLaunchesThatNeedNoRecord(t *testing.T) {
	overlapping := dataMount
	overlapping.Overlap = true
	for name, k := range map[string]struct {
		level    int
		from, to fsm.VolumeMount
		want     bool
	}{
		"exclusive":       {fsm.LevelDefaults, dataMount, dataMount, true},
		"level 16":        {fsm.LevelDefaults - 1, dataMount, dataMount, false},
		"overlap":         {fsm.LevelDefaults, overlapping, overlapping, false},
		"overlap is new":  {fsm.LevelDefaults, dataMount, overlapping, true},
		"overlap is gone": {fsm.LevelDefaults, overlapping, dataMount, true},
	} {
		c := volumeCluster{&holder{t: t, m: fsm.NewMachine()}}
		c.must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: k.level})
		c.must(dbTemplate("1", k.from), dbGroup(), endRollout(fsm.RolloutSucceeded), dbTemplate("2", k.to), dbGroup())

		s := c.m.State()
		r := s.ActiveRollout("db")
		if got := s.MustReportLaunch("db", r.To); got != k.want || s.MustReportLaunch("db", r.From) {
			t.Errorf("%s: the new version must be reported: %t, want %t, and never the old one", name, got, k.want)
		}
	}
}

func TestARestoreStartsNoOldVersionOnWrittenFiles(t *testing.T) {
	c := newVolumeCluster(t)
	saved := c.m.State()
	c.must(dbTemplate("2", dataMount), dbGroup())
	c.stop("first", "n1")
	c.failOnVolumes("second")
	c.must(checkedWrites("second", true, ""))

	c.restore(saved)
	c.refuses(launchDB("third", "n1"), "another version may have written to its volumes")
}

func TestAbandonedVolumesAwaitNoCheck(t *testing.T) {
	c := newFailedDeploy(t)
	c.must(nodeDown("n1"), fsm.AbandonVolume{Group: "db", Volume: "data"})
	if c.m.State().AwaitsWriteCheck("db") {
		t.Error("the group waits for a node that it does not have")
	}
}

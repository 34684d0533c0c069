package deploy_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

func newestCluster() *fsmtest.Cluster {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	return c
}

func container(mounts ...fsm.VolumeMount) fsm.Template {
	return fsm.Template{Name: "web", Driver: fsm.DriverDocker, Image: "web:1", Volumes: mounts}
}

func withSettings(c fsm.Container, mounts ...fsm.VolumeMount) fsm.Template {
	t := container(mounts...)
	t.Container = &c
	return t
}

// addTo applies the rule to the group web, and returns the names of the volumes or the refusal. An image without paths is unknown.
func addTo(rule deploy.ImageVolumes, g fsm.Group, t fsm.Template, declared ...string) string {
	g.Name = "web"
	rule.Groups = []fsm.Group{g}
	rule.Declared = func() ([]string, bool) { return declared, declared != nil }

	_, err := rule.Add(&t)
	if refusal, isRefused := errors.AsType[*fsm.Error](err); isRefused {
		return refusal.Message + "; " + refusal.Hint
	}

	var names []string
	for _, m := range t.Volumes {
		names = append(names, m.Name)
	}
	return "[" + strings.Join(names, " ") + "]"
}

func TestTheVolumesOfANewGroupsImage(t *testing.T) {
	one, three := fsm.Group{MaxSize: 1}, fsm.Group{MaxSize: 3}
	data := []string{"/data"}
	postgres, job := container(), container()
	postgres.Image = "postgres:alpine"
	job.RunFirst = &fsm.RunSpec{OwnCommand: true}

	for _, c := range []struct {
		name     string
		group    fsm.Group
		template fsm.Template
		declared []string
		want     string
	}{
		{"one instance", one, container(), []string{"/var/log", "/data"}, "[at-data at-var-log]"},
		{"size 0", fsm.Group{}, container(), data, "[at-data]"},
		{"unknown", three, container(), nil, "[]"},
		{"mounted", one, container(fsm.VolumeMount{Name: "own", Path: "/data"}), data, "[own]"},
		{"tmpfs", three, withSettings(fsm.Container{Tmpfs: []fsm.Tmpfs{{Path: "/data"}}}), data, "[]"},
		{"temporary", three, withSettings(fsm.Container{TemporaryPaths: data}), data, "[]"},
		{"reserved", three, container(), []string{"/sys/fs/cgroup"}, "[]"},
		{"job", three, job, data, "[]"},
		{"requireVolumes", one, withSettings(fsm.Container{RequireVolumes: true}), data, "[]"},
		{"no guess for an unknown database", one, postgres, nil, "[]"},

		{"three instances", three, container(), data, "it may have 3 instances"},
		{"of a project", fsm.Group{MaxSize: 3, Project: "shop"}, container(), data, "--min 1 --max 1; if they need not last, add --temporary-path /data ("},
		{"every node", fsm.Group{EveryNode: true}, container(), data, "on every node"},
		{"blue-green", fsm.Group{MaxSize: 1, Update: fsm.Update{BlueGreen: true}}, container(), data, "a second instance"},
		{"overlap", one, container(fsm.VolumeMount{Name: "own", Path: "/own", Overlap: true}), data, "two instances overlap"},
		{"above a mount", one, container(fsm.VolumeMount{Name: "own", Path: "/data/x"}), data, `the mount at "/data/x"`},
		{"inside a mount", one, container(fsm.VolumeMount{Name: "own", Path: "/var"}), []string{"/var/data"}, `the mount at "/var"`},
		{"equal names", one, container(), []string{"/a-b", "/a/b"}, "has the name at-a-b"},
		{"no path of a mount", one, container(), []string{"/data:/data"}, "add --temporary-path /data:/data ("},
		{"hostile path", three, container(), []string{"/$(reboot)"}, "add --temporary-path PATH ("},
		{"the hint has all paths", three, withSettings(fsm.Container{TemporaryPaths: []string{"/a"}}), []string{"/a", "/b", "/c"},
			"add --temporary-path /a --temporary-path /b --temporary-path /c ("},
	} {
		got := addTo(deploy.ImageVolumes{State: newestCluster().State()}, c.group, c.template, c.declared...)
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestAnAttachedVolumeOfAnImageStaysUntilItIsGivenUp(t *testing.T) {
	attached := fsm.VolumeMount{Name: "at-data", Path: "/data"}
	g := fsm.Group{Name: "web", Template: "web", MaxSize: 1}
	cluster := newestCluster()
	cluster.Must(fsm.PutTemplate{Template: container(attached)}, fsm.PutGroup{Group: g})

	for _, c := range []struct {
		name     string
		mayDrop  bool
		template fsm.Template
		declared []string
		want     string
	}{
		{"no node responds", false, container(), nil, "[at-data]"},
		{"no node responds, and volumes may change", true, container(), nil, "[at-data]"},
		{"not declared", false, container(), []string{"/cache"}, "[at-cache at-data]"},
		{"not declared, and volumes may change", true, container(), []string{"/cache"}, "[at-cache]"},
		{"temporary", false, withSettings(fsm.Container{TemporaryPaths: []string{"/data"}}, attached), nil, "[]"},
	} {
		if got := addTo(deploy.ImageVolumes{State: cluster.State(), MayDrop: c.mayDrop}, g, c.template, c.declared...); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestAGroupThatServesGetsAVolumeOnlyOnRequest(t *testing.T) {
	g := fsm.Group{Name: "web", Template: "web", MaxSize: 1}
	cluster := newestCluster()
	cluster.Must(fsm.RegisterNode{Node: fsm.Node{
		Name: "n1", Incarnation: 1, API: "127.0.0.1:7700", Drivers: []string{fsm.DriverDocker}, Resources: fsm.Resources{CPU: 4, MemoryMiB: 4096},
	}})
	cluster.Must(fsm.PutTemplate{Template: container()}, fsm.PutGroup{Group: g})
	cluster.Run("web", "01A", "n1", fsmtest.Address, fsm.Healthy)

	next := container()
	next.Image = "web:2"
	for mayChange, want := range map[bool]string{false: "to keep them, add --change-volumes", true: "[at-data]"} {
		got := addTo(deploy.ImageVolumes{State: cluster.State(), MayDrop: mayChange}, g, next, "/data")
		if !strings.Contains(got, want) {
			t.Errorf("with changeVolumes=%t: got %s, want %s", mayChange, got, want)
		}
	}
}

func TestTheNoteGivesUpAllVolumesInOneDeploy(t *testing.T) {
	const want = "deploy with: --temporary-path /a --temporary-path /b --temporary-path /c --change-volumes"
	template := withSettings(fsm.Container{TemporaryPaths: []string{"/a"}})

	notes := deploy.ImageVolumeNotes("web", &template, []string{"/b", "/c"})
	if len(notes) != 1 || !strings.HasSuffix(notes[0], want) {
		t.Errorf("got %q, want one that ends in %q", notes, want)
	}
}

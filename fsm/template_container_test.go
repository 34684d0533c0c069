package fsm_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestContainerSettingsAreValidated(t *testing.T) {
	tmpfs := func(m fsm.Tmpfs) fsm.Container { return fsm.Container{Tmpfs: []fsm.Tmpfs{m}} }
	for _, c := range []struct {
		settings fsm.Container
		refused  string
	}{
		{fsm.Container{User: "www-data:33", Hostname: "mq_1.local", WorkingDir: "/app/", Entrypoint: []string{""}, Ports: []int{22, 65535}}, ""},
		{tmpfs(fsm.Tmpfs{Path: "/run", SizeMiB: 8, Mode: "1777"}), ""},
		{tmpfs(fsm.Tmpfs{Path: "/data/cache"}), ""},
		{fsm.Container{PidsLimit: -1, Ulimits: []fsm.Ulimit{{Name: "memlock", Soft: -1, Hard: -1}, {Name: "nofile", Soft: 1, Hard: 2}}}, ""},
		{fsm.Container{PidsLimit: -2}, "container.pidsLimit"},
		{fsm.Container{Ulimits: []fsm.Ulimit{{Name: "pids"}}}, "must be one of"},
		{fsm.Container{Ulimits: []fsm.Ulimit{{Name: "core"}, {Name: "core"}}}, "twice"},
		{fsm.Container{Ulimits: []fsm.Ulimit{{Name: "nofile", Soft: 2, Hard: 1}}}, "ulimits[0].soft"},
		{fsm.Container{Ulimits: []fsm.Ulimit{{Name: "nofile", Soft: -1, Hard: 1}}}, "ulimits[0].soft"},
		{fsm.Container{User: "-1"}, "container.user"},
		{fsm.Container{User: ":0"}, "container.user"},
		{fsm.Container{Hostname: "a\nb"}, "container.hostname"},
		{fsm.Container{SharedMemoryMiB: -1}, "container.sharedMemoryMiB"},
		{fsm.Container{WorkingDir: "app"}, "container.workingDir"},
		{fsm.Container{Entrypoint: []string{"", "sh"}}, "container.entrypoint"},
		{fsm.Container{Ports: []int{0}}, "container.ports"},
		{fsm.Container{Ports: []int{22, 22}}, "twice"},
		{tmpfs(fsm.Tmpfs{Path: "/data"}), "also that of a volume"},
		{tmpfs(fsm.Tmpfs{Path: "/proc/sys"}), "must not be in or above"},
		{tmpfs(fsm.Tmpfs{Path: "/tmp", Mode: "777,dev"}), "octal"},
	} {
		template := fsm.Template{Name: "db", Driver: fsm.DriverDocker, Image: "db", Container: &c.settings, Volumes: []fsm.VolumeMount{{Name: "data", Path: "/data"}}}
		err := template.Validate()
		if (err == nil) != (c.refused == "") || !strings.Contains(fmt.Sprint(err), c.refused) {
			t.Errorf("%+v: got %v, want %q", c.settings, err, c.refused)
		}
	}
}

func TestOnlyContainersTakeDottedVariables(t *testing.T) {
	template := fsm.Template{Name: "es", Driver: fsm.DriverDocker, Image: "es", Environment: map[string]string{"discovery.type": "single-node"}}
	if err := template.Validate(); err != nil {
		t.Error(err)
	}

	template.Driver, template.Command = "process", fsm.SampleCommand
	if template.Validate() == nil {
		t.Error("a process takes a dotted name")
	}
}

func TestOnlyContainersTakeWhatLargeComposeFilesHave(t *testing.T) {
	long, many := strings.Repeat("x", 5000), map[string]string{}
	for k := range 600 {
		many[fmt.Sprint("V", k)] = ""
	}

	for name, template := range map[string]fsm.Template{
		"a script":       {Args: []string{long}},
		"a certificate":  {Environment: map[string]string{"CA": long}},
		"many variables": {Environment: many},
		"nested names":   {Environment: map[string]string{"Db:Hosts[0]": "db"}},
	} {
		template.Name, template.Driver, template.Image = "web", fsm.DriverDocker, "web"
		if err := template.Validate(); err != nil {
			t.Errorf("%s: %v", name, err)
		}

		template.Driver, template.Image, template.Command = "process", "", fsm.SampleCommand
		if template.Validate() == nil {
			t.Errorf("a process takes %s", name)
		}
	}
}

func TestAHostNameCannotBeThatOfAnotherGroupOnANetwork(t *testing.T) {
	for hostname, isValid := range map[string]bool{"web": true, "web-1": true, "webmail": false, "postgres": false} {
		template := fsm.Template{Name: "web", Driver: fsm.DriverDocker, Image: "web", SecurityGroups: []string{"backend"}, Container: &fsm.Container{Hostname: hostname}}
		if err := template.Validate(); (err == nil) != isValid {
			t.Errorf("%s: %v", hostname, err)
		}
	}
}

func TestLoaderVariablesDoNotFollowATemplateToAProcess(t *testing.T) {
	c := emptyVolumeCluster(t)
	put := dbTemplate("1")
	put.Template.Environment, put.RefusedEnv = map[string]string{"NODE_OPTIONS": "-r x"}, []string{"NODE_OPTIONS"}
	c.must(put)

	put.Template.Driver, put.Template.Command = "process", fsm.SampleCommand
	c.refuses(put, "makes programs load code")
}

func TestAVolumeDoesNotMoveToANodeThatRefusesItsRoot(t *testing.T) {
	c := newVolumeCluster(t)
	for name, root := range map[string]bool{"n1": true, "n2": false, "n3": true} {
		register := registerNode(name, 1)
		register.Node.Allows = &fsm.NodeAllows{Root: root}
		c.must(register)
	}

	s := c.m.State()
	g, _ := s.Groups.Get("db")
	for name, isRefused := range map[string]bool{"n1": false, "n2": true, "n3": false} {
		n, _ := s.Nodes.Get(name)
		if obstacle := s.RunObstacle(g, g.Release(), n); strings.Contains(obstacle, "root") != isRefused {
			t.Errorf("%s: %q", name, obstacle)
		}
	}
}

func TestARestoredVolumeKeepsTheImageUserOfDataThatIsNewerThanItsGroup(t *testing.T) {
	c := emptyVolumeCluster(t)
	c.must(fsm.PutTemplate{Template: fsm.Template{Name: "db", Driver: "process", Command: fsm.SampleCommand}}, dbGroup())
	c.must(dumpedTemplate("1"), dbGroup())
	earlier := c.m.State()

	c.must(fsm.DeleteGroup{Group: "db"}, fsm.RemoveGroup{Group: "db"}, fsm.DeleteVolume{Group: "db", Volume: "data"}, dbGroup())
	c.serve("first", "n1")
	c.restore(earlier)
	c.must(c.commitBackup("a"))

	if g, _ := c.m.State().Groups.Get("db"); g.ImageUser || !c.m.State().KeepsImageUser("db") {
		t.Errorf("the group has imageUser %v, and its volumes %v", g.ImageUser, c.set().ImageUser)
	}
}

func TestAddressOfAPublishedPort(t *testing.T) {
	i := fsm.Instance{Address: "[fd00::1]:20001", Ports: &fsm.PublishedPorts{{Container: 22, Node: 20002}, {Container: 80, Node: 20001}}}
	for port, want := range map[int]string{0: "[fd00::1]:20001", 22: "[fd00::1]:20002", 80: "[fd00::1]:20001", 81: ""} {
		if got := i.AddressOf(port); got != want {
			t.Errorf("port %d: got %q, want %q", port, got, want)
		}
	}
}

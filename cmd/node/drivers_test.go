package node_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// A driver beside the built-in one starts instances, shows their logs, and ends them,
// also when the node ends.
func TestSecondDriver(t *testing.T) {
	machines := fake.New("machine", fake.Hooks{})
	n := startOne(t, "", node.Environment{Drivers: []driver.Driver{machines}})
	propose(t, []*node.Node{n},
		fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "machine", Image: "debian"}},
		fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", Desired: 2, MaxSize: 2}})
	list := running(t, n, "web", 2, fsm.Healthy)

	machines.Say(list[0].ID, "booted")
	log, err := clientOf(t, n).InstanceLogs(t.Context(), list[0].ID, client.LogOptions{})
	must(t, err)
	defer log.Close()
	if text, err := io.ReadAll(log); err != nil || string(text) != "booted\n" {
		t.Errorf("log %q, %v", text, err)
	}

	propose(t, []*node.Node{n}, fsm.SetDesired{Group: "web", To: 1})
	phases := func() (count map[driver.Phase]int) {
		count = map[driver.Phase]int{}
		all, err := machines.List(t.Context())
		must(t, err)
		for _, st := range all {
			count[st.Phase]++
		}
		return count
	}
	eventually(t, "one of two instances ends", func() bool { return phases()[driver.Running] == 1 })
	if err := node.StopAll(t.Context(), []*node.Node{n}); err != nil || phases()[driver.Running] != 0 {
		t.Errorf("%v, after the node's end: %v", err, phases())
	}
}

func TestUnsafeDriversAreRefused(t *testing.T) {
	open := filepath.Join(t.TempDir(), "open")
	if os.WriteFile(open, nil, 0o600) != nil || os.Chmod(open, 0o666) != nil {
		t.Fatal("the file cannot be made")
	}
	for says, cfg := range map[string]config.Config{
		"would give programs root access": {Allow: []string{"/bin/"}, Docker: config.Docker{On: true, Socket: open}},
		"not allowed for instances":       {Docker: config.Docker{On: true, Networks: []string{"host"}}},
		"without a tag":                   {Docker: config.Docker{On: true, Images: []string{"shop:1"}}},
		"--docker is required":            {Docker: config.Docker{Images: []string{"*"}}},
		"both required":                   {Webhook: config.Webhook{URL: "https://10.0.0.1"}},
		"chmod 600":                       {Webhook: config.Webhook{URL: "https://10.0.0.1", KeyFile: open}},
	} {
		cfg.Name, cfg.DataDir, cfg.AllowUnconfined = "n1", t.TempDir(), true
		if _, err := node.New(cfg.WithDefaults(), node.Environment{}); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want %q", err, says)
		}
	}
}

func TestRunningContainersNeedTheirDriver(t *testing.T) {
	cfg := config.Config{Name: "n1", DataDir: t.TempDir(), AllowUnconfined: true}
	dir := filepath.Join(cfg.DataDir, "containers")
	record, err := json.Marshal(driver.Status{ID: "a", Phase: driver.Running})
	must(t, errors.Join(err, os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "a"), record, 0o600)))
	if _, err := node.New(cfg.WithDefaults(), node.Environment{}); err == nil || !strings.Contains(err.Error(), "without --docker") {
		t.Errorf("got %v", err)
	}
}

// hiding is a driver whose instances can read all but one directory.
type hiding struct {
	driver.Driver
	dir string
}

func (h hiding) Exposes(file string) bool { return !strings.HasPrefix(file, h.dir) }

func TestExposedKeysAreNamed(t *testing.T) {
	n := startOne(t, "", node.Environment{})
	for _, c := range []struct {
		cfg  config.Config
		says string
	}{
		{config.Config{AllowArtifacts: true, DataDir: "/data", TokenFile: "/data/tokens"}, ""},
		{config.Config{AllowArtifacts: true, DataDir: "/data", Webhook: config.Webhook{KeyFile: "/etc/key"}}, "the --webhook-key-file"},
		{config.Config{AllowArtifacts: true, DataDir: "/home"}, "this node's keys"},
		{config.Config{AllowArtifacts: true, DataDir: "/home", OpenAPI: "on"}, ""}, // paceline dev
		{config.Config{DataDir: "/home"}, ""},
	} {
		doors := strings.Join(n.DoorsWith(c.cfg, hiding{dir: "/data"}), "\n")
		if strings.Contains(doors, "uploaded programs can read "+c.says) != (c.says != "") {
			t.Errorf("got %q, want %q", doors, c.says)
		}
	}
}

// otherUser is a driver whose instances do not have the node's user.
type otherUser struct {
	driver.Driver
	hasLandlock bool
}

func (otherUser) Exposes(string) bool { return false }
func (d otherUser) Confines() bool    { return d.hasLandlock }

func TestContainersWithoutLandlockAreNamed(t *testing.T) {
	n := startOne(t, "", node.Environment{})
	engine := config.Docker{On: true, Socket: filepath.Join(t.TempDir(), "docker.sock")}

	for _, c := range []struct {
		docker             config.Docker
		hasLandlock, warns bool
	}{{engine, false, true}, {engine, true, false}, {config.Docker{}, false, false}} {
		cfg := config.Config{AllowArtifacts: true, InstanceUser: "4711", Docker: c.docker}
		doors := strings.Join(n.DoorsWith(cfg, otherUser{hasLandlock: c.hasLandlock}), "\n")
		if strings.Contains(doors, "the files of containers") != c.warns {
			t.Errorf("%+v: got %q", c, doors)
		}
	}
}

// A directory that is not listed could be opened by --allow, or by moving it to another disk.
func TestEveryDataDirectoryIsHidden(t *testing.T) {
	cfg := config.Config{DataDir: startOne(t, "", node.Environment{}).DataDir()}

	entries, err := os.ReadDir(cfg.DataDir)
	if err != nil || len(entries) == 0 {
		t.Fatalf("the data directory has %d entries: %v", len(entries), err)
	}
	for _, e := range entries {
		if e.IsDir() && !slices.Contains(cfg.HiddenPaths(), filepath.Join(cfg.DataDir, e.Name())) {
			t.Errorf("add %s to Config.HiddenPaths", e.Name())
		}
	}
}

func TestStopCutsASlowRequestWithoutAnError(t *testing.T) {
	n := startOne(t, "", node.Environment{})
	c, err := net.Dial("tcp", strings.TrimPrefix(n.API(), "http://"))
	must(t, err)
	defer c.Close()
	_, _ = io.WriteString(c, "PUT /v1/templates/web HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n")
	_, err = c.Read(make([]byte, 64)) // the handler waits for the body now
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	must(t, n.Stop(ctx))
}

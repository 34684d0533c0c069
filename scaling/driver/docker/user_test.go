//go:build linux

package docker_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

func TestWhomAContainerRunsAs(t *testing.T) {
	n := open(t)
	archive := savedWithUser(t)
	defer func() { must(t, docker.RemoveImageOf(t.Context(), n.Driver, driver.Spec{ArtifactDir: archive})) }()

	for _, c := range []struct {
		node, image, template string
		isNew                 bool
		want                  string
	}{
		{"strict", "postgres", "", false, "65534:65534"},
		{"trusting", "postgres", "", false, "65534:65534"},
		{"allow-root", "postgres", "", false, "the image's, or root"},
		{"strict", "postgres", "", true, "999"},
		{"strict", "1000:staff", "", true, "1000:staff"},
		{"strict", "", "", true, "65534:65534"},
		{"strict", "toor", "", true, "65534:65534"},
		{"strict", "000:5", "", true, "65534:65534"},
		{"strict", "+0", "", true, "invalid"},
		{"strict", "4294967296", "", true, "invalid"},
		{"trusting", "", "", true, "the image's, or root"},
		{"strict", "", "postgres", false, "999"},
		{"strict", "postgres", "root", true, "forbidden"},
		{"strict", "postgres", "toor", true, "forbidden"},
		{"trusting", "postgres", "root", false, "root, or root"},
	} {
		cfg := n.cfg
		cfg.TrustsDeployers = c.node == "trusting"
		if c.node == "allow-root" {
			cfg.User = ""
		}

		s := driver.Spec{ArtifactDir: archive, ImageUser: c.isNew, Container: &fsm.Container{User: c.template}}
		user, mayBeRoot, err := docker.ChooseUser(t.Context(), n.Driver, cfg, s, c.image)
		got := cmp.Or(user, "the image's")
		if mayBeRoot {
			got += ", or root"
		}
		if err != nil {
			got = string(fsm.KindOf(err))
		}
		if got != c.want {
			t.Errorf("%+v: got %s (%v)", c, got, err)
		}
	}
}

func TestAContainerGetsItsSettings(t *testing.T) {
	n := open(t)
	s := app("set", "")
	s.Image = derive(t, "author", `{"ExposedPorts":{"8080/tcp":{},"9000/tcp":{},"53/udp":{}},"Healthcheck":{"Test":["CMD-SHELL","ping"],"Interval":1000000,"Retries":2}}`)
	s.Command, s.Args, s.ImageUser, s.PublishExposed = "", nil, true, true
	s.Resources.MemoryMiB = 300
	s.Container = &fsm.Container{
		ImageDefaults: true, Hostname: "mq", Entrypoint: []string{"/paceline", "sample"}, Init: new(false), ReadOnly: true, Ports: []int{22},
		Tmpfs: []fsm.Tmpfs{{Path: "/run", SizeMiB: 2, Mode: "0700", Exec: true}},
	}
	s.Files = map[string][]byte{"password": []byte("x")}
	serves(t, n.run(t, s))

	st, _, err := driver.Find(t.Context(), n.reopen(t), "set")
	must(t, err)
	var inner []int
	for _, p := range *st.Ports {
		inner = append(inner, p.Container)
	}
	if !slices.Equal(inner, []int{22, 8080, 9000}) || (&fsm.Instance{Address: st.Address, Ports: st.Ports}).AddressOf(8080) != st.Address {
		t.Errorf("%s has the ports %v", st.Address, *st.Ports)
	}
	if c := st.Check; strings.Join(c.Command, " ") != "/bin/sh -c ping" || c.Interval.Std() != time.Second || c.Timeout.Std() != 30*time.Second || c.Fall != 2 {
		t.Errorf("the check is %+v", c)
	}
	if !strings.Contains(st.UserNote, "--trust-deployers") {
		t.Errorf("the note is %q", st.UserNote)
	}

	text, err := ask("GET", "/containers/"+docker.ContainerName(n.Driver, "set")+"/json", nil)
	must(t, err)
	var found struct{ Config struct{ Hostname string } }
	must(t, json.Unmarshal([]byte(text), &found))
	mounts, _ := os.ReadFile(fmt.Sprintf("/proc/%d/mounts", st.PID))
	command, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", st.PID))

	seen := fmt.Sprintf("%s host=%s command=%s", mounts, found.Config.Hostname, command)
	for _, want := range []string{"size=307200k", " /run tmpfs rw,nosuid,nodev,relatime,size=2048k,mode=700", " /run/paceline-secrets ", "host=mq", "command=/paceline"} {
		if !strings.Contains(seen, want) {
			t.Errorf("%q is not in:\n%s", want, seen)
		}
	}

	_, err = n.Stop(t.Context(), "set", driver.StopSpec{Term: 1, Signal: "KILL", Timeout: time.Minute})
	must(t, err)
	_ = n.Remove(t.Context(), "set") // or its image would stay
}

func TestAReplacedUserIsTheOwnerOfDataThatHasKeptItsOwners(t *testing.T) {
	n := open(t)
	if os.Geteuid() != 0 {
		t.Skip("needs root, to own files")
	}

	s := app("db", "")
	s.Mounts.Volumes = newVolume(t)
	dir := s.Mounts.Volumes[0].Dir
	must(t, errors.Join(os.WriteFile(dir+"/rows", nil, 0o600), os.Chown(dir, 998, 997)))
	n.refuses(t, s, fsm.Unavailable, "--user 998:997")

	for _, isNew := range []bool{false, true} {
		s.ImageUser, s.KeepsOwners = isNew, true
		if user, _, err := docker.ChooseUser(t.Context(), n.Driver, n.cfg, s, ""); user != "998:997" {
			t.Errorf("a group that is new (%v) runs as %q: %v", isNew, user, err)
		}
	}
}

//go:build linux

package docker_test

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/fileowner"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
)

// newVolume returns an empty volume as a node makes it, for /var/data.
func newVolume(t *testing.T) []driver.Volume {
	dir := filepath.Join(t.TempDir(), "data")
	must(t, os.Mkdir(dir, 0o700))
	return []driver.Volume{{Name: "data", ID: own + "." + t.Name(), Dir: dir, Path: "/var/data"}}
}

func wantOwner(t *testing.T, v driver.Volume, want string) {
	t.Helper()
	info, err := os.Stat(v.Dir)
	must(t, err)

	uid, gid, _ := fileowner.Of(info)
	if got := fmt.Sprintf("%d:%d %o", uid, gid, info.Mode().Perm()); got != want {
		t.Errorf("the volume has %s, want %s", got, want)
	}
}

func (n *node) wantUsers(t *testing.T, volumes []driver.Volume, count int) {
	t.Helper()
	users, err := n.VolumeUsers(t.Context(), "web", volumes)
	if err != nil || len(users) != count {
		t.Errorf("users: %q, %v; want %d", users, err, count)
	}
}

func TestAVolumeHasOneUserAndOutlivesIt(t *testing.T) {
	n := open(t)
	renamed := openAt(t, docker.DefaultSocket)
	s := app("db1", "")
	s.Mounts.Volumes = newVolume(t)
	v := s.Mounts.Volumes[0]

	n.run(t, s)
	wantOwner(t, v, "65534:65534 700")
	n.wantUsers(t, s.Mounts.Volumes, 1)
	renamed.wantUsers(t, s.Mounts.Volumes, 1)
	n.wantUsers(t, []driver.Volume{{ID: "other"}}, 0)

	must(t, os.WriteFile(v.Dir+"/rows", nil, 0o600))
	_, err := n.Stop(t.Context(), "db1", driver.StopSpec{Term: 1, Signal: "KILL", Timeout: time.Minute})
	must(t, err)
	renamed.wantUsers(t, s.Mounts.Volumes, 0)
	_ = n.Remove(t.Context(), "db1") // a slow engine finishes it later
	must(t, os.Remove(v.Dir+"/rows"))

	must(t, os.Remove(v.Dir))
	s.ID = "db2"
	n.refuses(t, s, fsm.Unavailable, "cannot be opened")
	if _, err := os.Stat(v.Dir); err == nil {
		t.Error("the engine has created the directory")
	}
}

func TestAContainerThatWasNeverStartedIsRemovedFromAVolume(t *testing.T) {
	n := open(t)
	volumes := newVolume(t)
	owner, err := os.ReadFile(filepath.Join(n.cfg.Dir, ".owner"))
	must(t, err)

	name := fmt.Sprintf("paceline-%s-late", owner)
	_, err = ask("POST", "/containers/create?name="+name, fmt.Appendf(nil,
		`{"Image":"%s/app","Cmd":["/paceline"],"Labels":{"paceline.owner":%q,"paceline.instance":"late","paceline.group":"web","paceline.volumes":%q}}`,
		own, owner, volumes[0].ID))
	must(t, err)

	drivertest.Eventually(t, "the volume is unused", func() bool {
		users, err := n.VolumeUsers(t.Context(), "web", volumes)
		return err == nil && len(users) == 0
	})
	if _, err := ask("GET", "/containers/"+name+"/json", nil); err == nil {
		t.Error("the container is still there")
	}
}

// savedWithUser returns an unpacked archive whose image has the user postgres and a VOLUME.
func savedWithUser(t *testing.T) string {
	var users bytes.Buffer
	const passwd = "root:x:0:0::/:/bin/sh\ntoor:x:0:0::/:/bin/sh\npostgres:x:999:998::/:/bin/sh\n"
	w := tar.NewWriter(&users)
	must(t, w.WriteHeader(&tar.Header{Name: "etc/passwd", Mode: 0o644, Size: int64(len(passwd))}))
	_, _ = w.Write([]byte(passwd))
	must(t, w.Close())

	program, _ := appLayer()
	dir := t.TempDir()
	for name, content := range map[string][]byte{
		"manifest.json": []byte(`[{"Config":"c.json","Layers":["0.tar","1.tar"]}]`),
		"c.json": fmt.Appendf(nil, `{"author":%q,"architecture":%q,"os":"linux","config":{"User":"postgres","Entrypoint":["/paceline","sample"],"Volumes":{"/var/data/":{}}},`+
			`"rootfs":{"type":"layers","diff_ids":["sha256:%x","sha256:%x"]}}`, dir, runtime.GOARCH, sha256.Sum256(program), sha256.Sum256(users.Bytes())),
		"0.tar": program,
		"1.tar": users.Bytes(),
	} {
		must(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	return dir
}

func TestAnEmptyVolumeIsGivenToTheUserOfTheImage(t *testing.T) {
	n := open(t)
	if os.Geteuid() != 0 {
		t.Skip("needs root, to remove the files of the container's user")
	}
	n.cfg.User = ""
	n.reopen(t)

	s := driver.Spec{ID: "db", Group: "web", Term: 1, ArtifactDir: savedWithUser(t), Mounts: driver.Mounts{Volumes: newVolume(t)}}
	declared, err := n.ImageVolumes(t.Context(), "", s.ArtifactDir)
	if err != nil || !slices.Equal(declared, []string{"/var/data"}) {
		t.Errorf("the archive declares %q, %v", declared, err)
	}

	n.run(t, s)
	wantOwner(t, s.Mounts.Volumes[0], "999:998 700")

	must(t, docker.ChownByEngine(t.Context(), n.Driver, own+"/app", s.Mounts.Volumes[0].Dir, 70))
	wantOwner(t, s.Mounts.Volumes[0], "70:70 700")
}

func TestRequireVolumesRefusesAnAnonymousVolume(t *testing.T) {
	n := open(t)
	s := driver.Spec{ID: "db", Group: "web", Term: 1, ArtifactDir: savedWithUser(t), Container: &fsm.Container{RequireVolumes: true}}

	for _, mounted := range [][]string{nil, {"/var"}, {"/var/data/logs"}} {
		s.MountPaths = mounted
		wantError(t, n.Prefetch(t.Context(), s), fsm.Invalid, `VOLUME "/var/data"`)
		n.refuses(t, s, fsm.Invalid, `VOLUME "/var/data"`)
	}

	ofGroup := driver.Spec{ID: "db", Group: "web", Term: 1, ArtifactDir: s.ArtifactDir, KeepsImageVolumes: true}
	n.refuses(t, ofGroup, fsm.Invalid, "--temporary-path /var/data")
	ofGroup.Container = &fsm.Container{TemporaryPaths: []string{"/var/data"}}
	must(t, n.Prefetch(t.Context(), ofGroup))

	s.Container.Tmpfs, s.MountPaths = []fsm.Tmpfs{{Path: "/var/data"}}, []string{"/var/data"}
	must(t, n.Prefetch(t.Context(), s))
	n.run(t, s)
}

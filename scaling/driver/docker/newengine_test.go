//go:build linux

package docker_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// What engines respond to /info. That of version 29 follows its source code.
const (
	classicInfo    = `{"DockerRootDir":"/data/docker","DriverStatus":[["Backing Filesystem","xfs"]],"SecurityOptions":["name=seccomp,profile=default"]}`
	containerdInfo = `{"DockerRootDir":"/data/docker","DriverStatus":[["driver-type","io.containerd.snapshotter.v1"]],"Containerd":{"Address":%q}}`
	systemSocket   = "/run/containerd/containerd.sock"
)

// creation is what an engine was asked to create.
type creation struct {
	Labels     map[string]string
	HostConfig struct {
		PidsLimit  int64
		Ulimits    []fsm.Ulimit
		StorageOpt map[string]string
	}
}

// recorder is a stand-in engine with at most one image. It records requests, and refuses to create containers.
type recorder struct {
	info string

	mu       sync.Mutex
	hasImage bool
	tags     []string
	created  creation
	loaded   map[string][]byte
	removals int
}

func (e *recorder) serve(w http.ResponseWriter, r *http.Request) {
	e.mu.Lock()
	defer e.mu.Unlock()

	switch {
	case r.URL.Path == "/info":
		_, _ = io.WriteString(w, e.info)
	case r.URL.Path == "/containers/create":
		e.created = creation{}
		_ = json.NewDecoder(r.Body).Decode(&e.created)
		w.WriteHeader(http.StatusBadRequest)
		_, _ = io.WriteString(w, `{"message":"would run"}`)
	case r.URL.Path == "/images/create":
		e.hasImage = true
	case r.URL.Path == "/images/load":
		e.hasImage, e.loaded = true, map[string][]byte{}
		files := tar.NewReader(r.Body)
		for h, err := files.Next(); err == nil; h, err = files.Next() {
			e.loaded[h.Name], _ = io.ReadAll(files)
		}
	case strings.HasPrefix(r.URL.Path, "/images/") && r.Method == http.MethodDelete:
		e.removals++
		_, _ = io.WriteString(w, "[]")
	case strings.HasPrefix(r.URL.Path, "/images/") && e.hasImage:
		_ = json.NewEncoder(w).Encode(storedImage{ID: manifestID, Architecture: runtime.GOARCH, RepoTags: e.tags})
	default:
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, `{"message":"no such object"}`)
	}
}

// locked calls a function that reads or changes the recorder.
func (e *recorder) locked(use func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	use()
}

func (e *recorder) open(t *testing.T) *node { return openAt(t, standIn(t, oldestAPI, e.serve)) }

// creationOf returns the container that a node asks the engine for.
func (e *recorder) creationOf(t *testing.T, n *node, s driver.Spec) (c creation) {
	t.Helper()
	s.ID, s.Image = "a", own+"/app"
	n.refuses(t, s, fsm.Invalid, "would run")
	e.locked(func() { c = e.created })
	return c
}

func TestLayersOfTheContainerdStoreAreLoaded(t *testing.T) {
	layer := layerOf("var/log/lastlog", make([]byte, 4<<20))
	var gzipped, zstded bytes.Buffer
	zstdWriter, err := zstd.NewWriter(&zstded)
	must(t, err)
	for _, w := range []io.WriteCloser{gzip.NewWriter(&gzipped), zstdWriter} {
		_, err := w.Write(layer)
		must(t, err)
		must(t, w.Close())
	}

	for name, c := range map[string]struct{ saved, loaded []byte }{"gzip": {gzipped.Bytes(), gzipped.Bytes()}, "zstd": {zstded.Bytes(), layer}} {
		dir, e := saved(t, layer), &recorder{}
		must(t, os.WriteFile(filepath.Join(dir, "layer.tar"), c.saved, 0o600))
		must(t, e.open(t).Prefetch(t.Context(), driver.Spec{ArtifactDir: dir}))

		e.locked(func() {
			if !bytes.Equal(e.loaded["0.tar"], c.loaded) {
				t.Errorf("%s: the engine got %d bytes, want %d", name, len(e.loaded["0.tar"]), len(c.loaded))
			}
		})
	}
}

func TestLimitsAreHonouredUpToTheNodesBounds(t *testing.T) {
	e := &recorder{hasImage: true}
	n := e.open(t)
	n.cfg.MaxLimits = map[string]int64{"nofile": 65536}
	n.reopen(t)

	for _, c := range []struct {
		asked fsm.Container
		want  string
	}{
		{fsm.Container{}, "4096 [] docker engine"},
		{fsm.Container{PidsLimit: 9000, Ulimits: []fsm.Ulimit{{Name: "memlock", Soft: -1, Hard: -1}}}, "9000 [{memlock -1 -1}] docker engine"},
		{fsm.Container{PidsLimit: -1}, "16384 [] docker engine, pids lowered to 16384"},
		{fsm.Container{Ulimits: []fsm.Ulimit{{Name: "nofile", Soft: 2048, Hard: 100000}}}, "4096 [{nofile 2048 65536}] docker engine, nofile lowered to 65536"},
		{fsm.Container{Ulimits: []fsm.Ulimit{{Name: "rtprio", Soft: 99, Hard: 99}}}, "4096 [{rtprio 0 0}] docker engine, rtprio lowered to 0"},
	} {
		created := e.creationOf(t, n, driver.Spec{Container: &c.asked})
		if got := fmt.Sprint(created.HostConfig.PidsLimit, created.HostConfig.Ulimits, " ", created.Labels["paceline.limits"]); got != c.want {
			t.Errorf("%+v: got %s, want %s", c.asked, got, c.want)
		}
	}
}

func TestTheImageStoreDecidesAboutDisks(t *testing.T) {
	for _, c := range []struct{ info, want string }{
		{classicInfo, "/data/docker map[size:5G] docker engine"},
		{fmt.Sprintf(containerdInfo, systemSocket), "/var/lib/containerd map[] docker engine, except disk"},
		{fmt.Sprintf(containerdInfo, "/var/run/docker/containerd/containerd.sock"), "/data/docker map[] docker engine, except disk"},
	} {
		e := &recorder{info: c.info, hasImage: true}
		n := e.open(t)

		created := e.creationOf(t, n, driver.Spec{Resources: fsm.Resources{StorageGiB: 5}})
		if got := fmt.Sprintf("%s %v %s", n.RootDir(t.Context()), created.HostConfig.StorageOpt, created.Labels["paceline.limits"]); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

func TestSELinuxIsNamedOnlyWhereItCanBeTheCause(t *testing.T) {
	const confining = `{"SecurityOptions":["name=selinux"]}`
	files := []driver.Bind{{Source: t.TempDir(), Path: "/etc/app"}}

	for _, c := range []struct {
		info  string
		binds []driver.Bind
		want  bool
	}{{confining, files, true}, {confining, nil, false}, {classicInfo, files, false}} {
		e := &recorder{info: c.info, hasImage: true}
		note := e.creationOf(t, e.open(t), driver.Spec{Binds: c.binds}).Labels["paceline.user-note"]
		if strings.Contains(note, "SELinux") != c.want {
			t.Errorf("with %s and %d mounts, a failure would be explained by %q", c.info, len(c.binds), note)
		}
	}
}

func TestCleanUpSparesAnOperatorsTag(t *testing.T) {
	e := &recorder{info: fmt.Sprintf(containerdInfo, systemSocket)}
	n := e.open(t)
	must(t, n.Prefetch(t.Context(), driver.Spec{Image: own + "/app:1@" + manifestID}))

	for removals, tags := range [][]string{{own + "/app:mine"}, {"other/app:mine"}} {
		e.locked(func() { e.tags = tags })
		n.cleanUp(t, stateWith("c"), stateWith("c"), time.Hour)

		e.locked(func() {
			if e.removals != removals {
				t.Errorf("with the tags %q, the image was removed %d times", tags, e.removals)
			}
		})
	}
}

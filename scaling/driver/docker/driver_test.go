//go:build linux

package docker_test

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
)

func (n *node) nameOf(id string) string {
	return fmt.Sprintf("paceline-n1-%.4x-%s", sha256.Sum256([]byte(n.cfg.Dir)), id)
}

func serves(t *testing.T, st driver.Status) {
	t.Helper()
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	drivertest.Eventually(t, "the container answers", func() bool {
		resp, err := c.Get("http://" + st.Address + "/healthz")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
}

func TestALoopbackContainerPublishesNoPortElsewhere(t *testing.T) {
	n := open(t)
	n.cfg.Host = "0.0.0.0" // the only address beside loopback that every machine has
	n.reopen(t)

	s := app("turns", "")
	s.Loopback, s.Container = true, &fsm.Container{Ports: []int{9000}}
	st := n.run(t, s)
	serves(t, st)

	text, err := ask("GET", "/containers/"+n.nameOf("turns")+"/json", nil)
	must(t, err)
	var found struct {
		NetworkSettings struct {
			Ports map[string][]struct{ HostIP string }
		}
	}
	must(t, json.Unmarshal([]byte(text), &found))

	const want = "map[8080/tcp:[{127.0.0.1}] 9000/tcp:[{127.0.0.1}]]"
	if got := fmt.Sprint(found.NetworkSettings.Ports); got != want || !strings.HasPrefix(st.Address, "127.0.0.1:") {
		t.Errorf("the container at %s has the ports %s", st.Address, got)
	}
}

func TestContainerIsConfined(t *testing.T) {
	t.Cleanup(func() { _, _ = ask("DELETE", "/networks/"+own, nil) })
	n := open(t)
	_, err := ask("POST", "/networks/create", fmt.Appendf(nil, `{"Name":%q}`, own))
	must(t, err)
	s := app("a", "")
	for network, says := range map[string]string{"host": "has type host", "other": "--docker-allow-network"} {
		s.SecurityGroups = []string{network}
		n.refuses(t, s, fsm.Forbidden, says)
	}
	s.SecurityGroups, s.Files, s.Resources = []string{"bridge", own}, map[string][]byte{"db.key": []byte("canary: 1")}, fsm.Resources{CPU: 0.5, MemoryMiB: 128, StorageGiB: 20}
	st := n.run(t, s)
	serves(t, st)
	found, err := ask("GET", "/containers/"+n.nameOf("a")+"/json", nil)
	for _, want := range []string{`"User":"65534:65534"`, `"CapAdd":null`, `"CapDrop":["ALL"]`, "no-new-privileges", `"NanoCpus":500000000`, `"OomScoreAdj":500`, `"` + own + `":{`, `"RW":false`} {
		if !strings.Contains(found, want) || strings.Contains(found, "canary") {
			t.Errorf("want %s and no secret in %s, %v", want, found, err)
		}
	}
	must(t, n.Exec(t.Context(), "a", []string{"/paceline", "version"}))
	wantError(t, n.Exec(t.Context(), "a", []string{"/paceline", "agent", "--config", "/run/paceline-secrets/db.key"}), fsm.Unavailable, "canary") // it can read the file

	twin := app("b", "")
	twin.Port = int(netip.MustParseAddrPort(st.Address).Port())
	n.refuses(t, twin, fsm.Unavailable, "is in use")

	secrets, _ := filepath.Glob("/dev/shm/" + n.nameOf("a") + ".*")
	_, err = ask("DELETE", "/containers/"+n.nameOf("a")+"?force=1", nil)
	must(t, err)
	st, err = n.Wait(t.Context(), "a")
	if _, gone := os.Stat(secrets[0]); err != nil || gone == nil || !strings.Contains(st.Reason(), "was removed") {
		t.Errorf("after docker rm: %s, %v; its secrets: %v", st.Reason(), err, gone)
	}
}

func TestRootDir(t *testing.T) {
	dir := open(t).RootDir(t.Context())
	info, err := ask("GET", "/info", nil)
	must(t, err)
	if dir == "" || !strings.Contains(string(info), fmt.Sprintf(`"DockerRootDir":%q`, dir)) {
		t.Errorf("got %q", dir)
	}
}

func TestOutOfMemory(t *testing.T) {
	n, s := open(t), app("a", "hoard")
	if info, _ := ask("GET", "/info", nil); !strings.Contains(info, `"MemoryLimit":true,"SwapLimit":true`) {
		t.Skip("the engine cannot limit memory")
	}
	s.Resources.MemoryMiB = 64
	n.run(t, s)
	if st, err := n.Wait(t.Context(), "a"); err != nil || !strings.Contains(st.Reason(), "out of memory") {
		t.Errorf("%s, %v", st.Reason(), err)
	}
}

func TestEngineIsAwayAndRecordsAreLost(t *testing.T) {
	n := open(t)
	first := n.run(t, app("a", ""))
	socket := n.cfg.Socket
	n.cfg.Socket += ".absent"
	n.reopen(t)
	n.refuses(t, app("b", ""), fsm.Unavailable, "is not responding")
	_, err := n.Wait(t.Context(), "a")
	wantError(t, err, fsm.Unavailable, "is not responding")
	isKnown := func() bool {
		st, _, _ := driver.Find(t.Context(), n, "a")
		return st.Phase == driver.Running && st.Address == first.Address && st.Term == 1
	}
	drivertest.Eventually(t, "it is known without the engine", isKnown)
	n.cfg.Socket = socket
	must(t, os.RemoveAll(n.cfg.Dir))
	n.reopen(t)
	drivertest.Eventually(t, "it is found by its labels", isKnown)
	if list, _ := openAt(t, socket).List(t.Context()); len(list) > 0 {
		t.Errorf("another node of the engine has %v", list)
	}
	moved := n.cfg.Dir + "-moved"
	must(t, os.Rename(n.cfg.Dir, moved))
	n.cfg.Dir = moved
	n.reopen(t)
	must(t, n.Exec(t.Context(), "a", []string{"/paceline", "version"}))
	ran := docker.HasRunning(moved)
	_, err = n.Stop(t.Context(), "a", driver.StopSpec{Term: 1, Signal: "KILL"})
	if runs := docker.HasRunning(moved); err != nil || !ran || runs {
		t.Errorf("a running record before the stop: %t, after it: %t, %v", ran, runs, err)
	}
}

func TestEndWithTheEngineBlamesTheNode(t *testing.T) {
	n := open(t)
	n.run(t, app("a", "exit"))
	socket := n.cfg.Socket
	n.cfg.Socket = filepath.Join(t.TempDir(), "s")
	n.reopen(t)
	_, err := n.Wait(t.Context(), "a")
	wantError(t, err, fsm.Unavailable, "is not responding")
	_, err = ask("POST", "/containers/"+n.nameOf("a")+"/wait", nil)
	must(t, err)
	must(t, os.Symlink(socket, n.cfg.Socket))
	if st, err := n.Wait(t.Context(), "a"); err != nil || !st.Exit.NodeFault {
		t.Errorf("%s, %v", st.Reason(), err)
	}
}

func TestDigestOutlivesItsTag(t *testing.T) {
	n, s := open(t), app("a", "")
	registry := n.withRegistry(t)
	_, err := ask("POST", "/images/"+own+"/app/tag?repo="+own+"/moved", nil)
	must(t, err)
	s.Image, err = n.ResolveWithLogin(t.Context(), own+"/moved", "")
	must(t, err)
	_, digest, _ := strings.Cut(s.Image, "@sha256:")
	t.Cleanup(func() { _, _ = ask("DELETE", "/images/"+own+"/moved:paceline-"+digest, nil) })
	_, err = ask("DELETE", "/images/"+own+"/moved", nil)
	must(t, err)
	n.run(t, s)

	s.ID, s.Image = "b", registry+"allowed@sha256:"+digest
	n.refuses(t, s, fsm.NotFound, "does not exist")
	_, err = n.ResolveWithLogin(t.Context(), registry+"absent", "")
	wantError(t, err, fsm.NotFound, "does not exist")
	_, err = n.ResolveWithLogin(t.Context(), "127.0.0.1:1/down", "")
	wantError(t, err, fsm.Unavailable, "refused")
	n.refuses(t, driver.Spec{ID: "c", Image: own + "/app"}, fsm.Invalid, "command specified")
}

func TestArchiveIsLoadedOnceAndWithoutItsTags(t *testing.T) {
	n := open(t)
	layer, _ := appLayer()
	dir := saved(t, layer)
	for _, id := range []string{"a", "b"} {
		st := n.run(t, driver.Spec{ID: id, ArtifactDir: dir})
		serves(t, st)
		must(t, os.RemoveAll(filepath.Join(dir, "layer.tar")))
	}
	if _, err := ask("DELETE", "/images/"+own+"/victim", nil); err == nil {
		t.Error("the archive has set a tag")
	}
}

func TestBadArchives(t *testing.T) {
	n := openAt(t, standIn(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/images/load" {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, `{"errorDetail":{"message":"no space left on device"}}`)
	}))
	layer := layerOf("a", nil)
	zipped := func(data []byte) string {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, _ = w.Write(data)
		must(t, w.Close())
		return b.String()
	}
	for _, c := range []struct {
		file, content, says string
		kind                fsm.Kind
	}{
		{"layer.tar", zipped(layer), "no space left", fsm.Unavailable}, // a good one, and a full disk
		{"layer.tar", "", "does not match its digest", fsm.Invalid},
		{"layer.tar", zipped(make([]byte, 4<<20)), "does not match its digest", fsm.Invalid},
		{"layer.tar", "BZh9", "other than gzip", fsm.Invalid},
		{"manifest.json", "ELF", "manifest.json", fsm.Invalid},
		{"manifest.json", "[{},{}]", "contains 2 images", fsm.Invalid},
		{"manifest.json", `[{"Config":"c.json"}]`, "contains 0 layers", fsm.Invalid},
		{"manifest.json", `[{"Config":"c.json","Layers":["../../../etc/passwd"]}]`, "escapes", fsm.Invalid},
	} {
		dir := saved(t, layer)
		must(t, os.WriteFile(filepath.Join(dir, c.file), []byte(c.content), 0o600))
		n.refuses(t, driver.Spec{ID: "a", ArtifactDir: dir}, c.kind, c.says)
	}
	n.refuses(t, driver.Spec{ID: "a", ArtifactDir: saved(t, layer), Image: "shop:2"}, fsm.Invalid, "contains no image shop:2")
	n.refuses(t, driver.Spec{ID: "a", ArtifactDir: saved(t, layer), Image: own + "/victim"}, fsm.Unavailable, "no space left")
}

// The agent blames the node for an instance that it finds ended, and the version for one that ends later.
func TestContainerThatEndedWithItsNodeIsListedAsEnded(t *testing.T) {
	var rebooted atomic.Bool
	n := openAt(t, standIn(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/containers/json" {
			_, _ = io.WriteString(w, `[{"Labels":{"paceline.instance":"a"}}]`)
			return
		}
		_, _ = fmt.Fprintf(w, `{"State":{"Running":%t,"ExitCode":255}}`, !rebooted.Load())
	}))
	for _, want := range []driver.Phase{driver.Running, driver.Ended} {
		rebooted.Store(want == driver.Ended)
		drivertest.Eventually(t, "a new driver knows the phase", func() bool {
			st, _, _ := driver.Find(t.Context(), n.reopen(t), "a")
			return st.Phase == want
		})
	}
}

func TestArchiveCannotBorrowALoadedImage(t *testing.T) {
	var asked sync.Map // the engine has an image when it is asked again, after the load
	n := openAt(t, standIn(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, again := asked.LoadOrStore(r.URL.Path, true)
		if r.Method == http.MethodGet && (!again || strings.HasPrefix(r.URL.Path, "/containers")) {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = io.WriteString(w, `{"Architecture":"loaded"}`)
	}))
	whole, hollow := saved(t, layerOf("a", nil)), t.TempDir()
	must(t, os.CopyFS(hollow, os.DirFS(whole)))
	must(t, os.Truncate(filepath.Join(hollow, "layer.tar"), 0))
	n.refuses(t, driver.Spec{ID: "a", ArtifactDir: whole}, fsm.Invalid, "built for loaded")
	n.refuses(t, driver.Spec{ID: "b", ArtifactDir: hollow}, fsm.Invalid, "does not match its digest")
}

//go:build linux

package docker_test

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/instance/resumer"
)

// own names the images and networks of this run.
var own = fmt.Sprintf("paceline-test-%d", os.Getpid())

var imported bool

func TestMain(m *testing.M) {
	resumer.Init()
	if len(os.Args) == 3 && os.Args[1] == pausingNodeArg {
		os.Exit(bePausingNode(os.Args[2]))
	}

	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		if imported {
			_, _ = ask("DELETE", "/images/"+own+"/app", nil)
		}
		os.Exit(code)
	}))
}

// ask calls the real engine.
func ask(method, path string, body []byte, auth ...string) (string, error) {
	c := http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", docker.DefaultSocket)
	}}}
	req, err := http.NewRequest(method, "http://docker"+path, bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header["X-Registry-Auth"] = auth
	resp, err := c.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= 400 {
		err = fmt.Errorf("%s: %s", path, text)
	}
	return string(text), err
}

func layerOf(name string, content []byte) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	_ = w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))})
	_, _ = w.Write(content)
	_ = w.Close()
	return b.Bytes()
}

// appLayer imports an image of nothing but our binary, and returns its layer.
var appLayer = sync.OnceValues(func() ([]byte, error) {
	dir, err := os.MkdirTemp("", own)
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)

	file, err := harness.Binary(dir)
	if err != nil {
		return nil, err
	}
	binary, err := os.ReadFile(file)
	layer := layerOf("paceline", binary)
	if imported = err == nil; imported {
		_, err = ask("POST", "/images/create?fromSrc=-&repo="+own+"/app", layer)
	}
	return layer, err
})

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, kind fsm.Kind, says string) {
	t.Helper()
	if fsm.KindOf(err) != kind || !strings.Contains(err.Error(), says) {
		t.Errorf("got %v (%s), want %q (%s)", err, fsm.KindOf(err), says, kind)
	}
}

// node is a driver that can be restarted.
type node struct {
	*docker.Driver
	cfg docker.Config
}

func openAt(t *testing.T, socket string) *node {
	n := &node{cfg: docker.Config{
		Socket: socket, Dir: t.TempDir(), Node: "n1", Images: []string{own + "/", "127.0.0.1:1/"}, Networks: []string{own, "bridge", "host"},
		User: "65534:65534", PortMin: 20000, PortMax: 29999,
	}}
	n.reopen(t)
	t.Cleanup(func() {
		list, _ := n.List(context.Background())
		for _, st := range list {
			_, err := n.Stop(context.Background(), st.ID, driver.StopSpec{Term: st.Term, Signal: "KILL", Timeout: time.Minute})
			must(t, err)
			_ = n.Remove(context.Background(), st.ID) // a slow engine finishes it later
		}
		must(t, n.Close())
	})
	return n
}

// needsEngine skips a test unless this machine runs a Docker engine. A socket alone is no proof: a container of a CI job
// gets its host's socket, but has neither the files nor the loopback that the engine sees. It also lacks the docker program.
func needsEngine(t *testing.T) {
	tier.RequireProgram(t, "docker")
	if _, err := ask("GET", "/_ping", nil); err != nil {
		t.Skipf("needs a Docker engine: %v", err)
	}
}

// open returns a driver of the real engine, or skips the test.
func open(t *testing.T) *node {
	tier.Require(t, tier.CI)
	needsEngine(t)
	t.Parallel()
	_, err := appLayer()
	must(t, err)
	return openAt(t, docker.DefaultSocket)
}

func (n *node) reopen(t *testing.T) driver.Driver {
	if n.Driver != nil {
		must(t, n.Close())
	}
	var err error
	n.Driver, err = docker.New(n.cfg)
	must(t, err)
	return n.Driver
}

func (n *node) run(t *testing.T, s driver.Spec) driver.Status {
	t.Helper()
	st, err := n.Start(t.Context(), s)
	must(t, err)
	return st
}

// refuses checks the error of a start.
func (n *node) refuses(t *testing.T, s driver.Spec, kind fsm.Kind, says string) {
	t.Helper()
	_, err := n.Start(t.Context(), s)
	wantError(t, err, kind, says)
}

// listen serves a handler on a port or a socket, and returns the address.
func listen(t *testing.T, network, address string, h http.HandlerFunc) string {
	l, err := net.Listen(network, address)
	must(t, err)
	s := &http.Server{Handler: h}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close() })
	return l.Addr().String()
}

// standIn serves a handler as an engine of one API version, and returns its socket. The handler sees paths without the version.
func standIn(t *testing.T, version func() string, h http.HandlerFunc) string {
	return listen(t, "unix", fmt.Sprintf("@%s-%d", own, sockets.Add(1)), func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", version())
		w.Header().Set("Content-Type", "application/json")

		r.URL.Path = strings.TrimPrefix(r.URL.Path, "/v"+version())
		if r.URL.Path != "/_ping" {
			h(w, r)
		}
	})
}

var sockets atomic.Int64

func oldestAPI() string { return "1.41" }

// withRegistry allows the images of a registry that has none, and returns their prefix.
func (n *node) withRegistry(t *testing.T) string {
	prefix := listen(t, "tcp", "127.0.0.1:0", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path != "/v2/" {
			w.WriteHeader(http.StatusNotFound)
			_, _ = io.WriteString(w, `{"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]}`)
		}
	}) + "/"
	n.cfg.Images = append(n.cfg.Images, prefix)
	n.reopen(t)
	return prefix
}

func app(id, fault string) driver.Spec {
	return driver.Spec{
		ID: id, Group: "web", Term: 1, Image: own + "/app", Command: "/paceline", Args: []string{"sample"},
		Environment: map[string]string{"SAMPLE_GREETING": "hello", "SAMPLE_FAULT": fault},
	}
}

// saved returns an unpacked archive of `docker save`. Its tag is that of another image.
func saved(t *testing.T, layer []byte) string {
	dir := t.TempDir()
	for name, content := range map[string][]byte{
		"manifest.json": fmt.Appendf(nil, `[{"Config":"c.json","RepoTags":["%s/victim:latest"],"Layers":["layer.tar"]}]`, own),
		"c.json": fmt.Appendf(nil, `{"author":%q,"architecture":%q,"os":"linux","config":{"Entrypoint":["/paceline","sample"],"ExposedPorts":{"80/tcp":{}}},`+
			`"rootfs":{"type":"layers","diff_ids":["sha256:%x"]}}`, dir, runtime.GOARCH, sha256.Sum256(layer)),
		"layer.tar": layer,
	} {
		must(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	return dir
}

func TestConformance(t *testing.T) {
	drivertest.Run(t, func(t *testing.T) *drivertest.Harness {
		n := open(t)
		registry := n.withRegistry(t)
		return &drivertest.Harness{Driver: n.Driver, Reopen: n.reopen, Spec: func(_ *testing.T, id string, b drivertest.Behaviour) driver.Spec {
			s := app(id, map[drivertest.Behaviour]string{drivertest.Exits: "exit", drivertest.IgnoresStop: "ignore-term"}[b])
			switch b {
			case drivertest.Forbidden:
				s.Image = own + "0/app"
			case drivertest.Missing:
				s.Image = registry + "absent"
			}
			return s
		}}
	})
}

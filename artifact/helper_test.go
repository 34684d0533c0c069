package artifact_test

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// world is stores with real directories, one state, and calls without a network.
type world struct {
	*fsmtest.Cluster
	t     *testing.T
	nodes map[string]*node
	// reads counts the chunks that were sent; none is sent beyond maxReads.
	reads, maxReads atomic.Int64
	// skew is how far the cluster's time is ahead.
	skew atomic.Int64
}

type node struct {
	*world
	*artifact.Store
	dir               string
	methods           map[string]func(context.Context, []byte) ([]byte, error)
	full, hung, empty atomic.Bool
}

// inWorld runs a test in virtual time. A node's zone is the first letter of its name; zone x runs no artifacts.
func inWorld(t *testing.T, names string, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{Cluster: fsmtest.New(), t: t, nodes: map[string]*node{}}
		w.Clock = func() time.Time { return time.Now().Add(time.Duration(w.skew.Load())) }
		w.maxReads.Store(1 << 30)
		w.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		for name := range strings.FieldsSeq(names) {
			n := &node{world: w, dir: t.TempDir(), methods: map[string]func(context.Context, []byte) ([]byte, error){}}
			n.Store = artifact.Open(artifact.Config{
				Node: name, Cluster: n, Dir: n.dir + "/artifacts", Unpacked: n.dir + "/unpacked", Allow: name[0] != 'x', Free: n.free, Log: slog.New(slog.DiscardHandler),
			})
			w.nodes[name] = n
			w.Node(fsm.Node{Name: name, Zone: name[:1], ArtifactPlatform: "linux/amd64"})
		}
		test(t, w)
	})
}

// start runs the loops of all nodes; a1 leads.
func (w *world) start() {
	var wg sync.WaitGroup
	w.t.Cleanup(wg.Wait)
	for _, n := range w.nodes {
		wg.Go(func() { n.Run(w.t.Context()) })
	}
	wg.Go(func() { _ = w.nodes["a1"].Lead(w.t.Context(), fsmtest.Term) })
}

// pass lets virtual time pass.
func (w *world) pass(d time.Duration) {
	async.Sleep(w.t.Context(), d)
	synctest.Wait()
}

func (w *world) down(name string) {
	w.Must(fsm.NodeDown{Node: name, Incarnation: 1, Term: fsmtest.Term})
}

func (w *world) upload(b []byte) (*fsm.Artifact, error) {
	return w.nodes["a1"].Upload(w.t.Context(), digestOf(b), "web", int64(len(b)), bytes.NewReader(b))
}

func (w *world) StrongState(context.Context) (*fsm.State, error) { return w.State(), nil }

func (w *world) CallFiles(ctx context.Context, to, method string, req []byte) ([]byte, error) {
	if w.nodes[to].hung.Load() || method == "artifact-read" && w.reads.Load() >= w.maxReads.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if method == "artifact-read" {
		w.reads.Add(1)
	}
	return w.nodes[to].methods[method](ctx, req)
}

func (n *node) Handle(method string, h func(context.Context, []byte) ([]byte, error)) {
	n.methods[method] = h
}

func (n *node) State() *fsm.State {
	if n.empty.Load() {
		return fsm.NewState()
	}
	return n.world.State()
}

func (n *node) free() (int64, error) {
	if n.full.Load() {
		return 100 << 20, nil
	}
	return 1 << 40, nil
}

func (n *node) path(dir string, b []byte) string {
	return filepath.Join(n.dir, dir, strings.TrimPrefix(digestOf(b), "sha256:"))
}

func (n *node) has(b []byte) bool {
	got, _ := os.ReadFile(n.path("artifacts", b))
	return bytes.Equal(got, b)
}

func (n *node) unpacked(b []byte) bool {
	got, _ := os.ReadFile(n.path("unpacked", b) + "/program")
	return bytes.Equal(got, b)
}

func digestOf(b []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(b)) }

func script(size int) []byte { return []byte("#!/bin/sh\n" + strings.Repeat("#", size)) }

// tarOf makes an archive of entries: "name=content", "name*=executable", "link->target", "hard=>target", "fifo|".
func tarOf(t testing.TB, entries ...string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		h, content := &tar.Header{Mode: 0o666, Uid: 7, ModTime: time.Unix(1e9, 0)}, ""
		var is bool
		if h.Name, h.Linkname, is = strings.Cut(e, "->"); is {
			h.Typeflag = tar.TypeSymlink
		} else if h.Name, h.Linkname, is = strings.Cut(e, "=>"); is {
			h.Typeflag = tar.TypeLink
		} else if h.Name, is = strings.CutSuffix(e, "|"); is {
			h.Typeflag = tar.TypeFifo
		} else if h.Name, content, is = strings.Cut(e, "*="); is {
			h.Mode = 0o4777
		} else {
			h.Name, content, _ = strings.Cut(e, "=")
		}
		h.Size = int64(len(content))
		must(t, w.WriteHeader(h))
		_, err := w.Write([]byte(content))
		must(t, err)
	}
	must(t, w.Close())
	return b.Bytes()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func refused(t *testing.T, err error, kind fsm.Kind, text string) {
	t.Helper()
	if fsm.KindOf(err) != kind || !strings.Contains(err.Error(), text) {
		t.Errorf("got %s %v, want %s with %q", fsm.KindOf(err), err, kind, text)
	}
}

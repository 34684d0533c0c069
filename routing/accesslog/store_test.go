package accesslog_test

import (
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/routing/accesslog"
	"github.com/pacelinehq/paceline/routing/proxy"
)

var created = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// node is a store whose clock, disk and groups a test controls.
type node struct {
	*accesslog.Store
	t       *testing.T
	dir     string
	now     time.Time
	free    int64
	deleted string
}

func newNode(t *testing.T) *node {
	n := &node{t: t, dir: t.TempDir(), now: created, free: 1 << 40}
	n.restart()
	return n
}

func (n *node) restart() {
	n.Store = accesslog.New(accesslog.Config{
		Dir: n.dir, Node: "n1", GroupBytes: 4 << 20, NodeBytes: 6 << 20, Log: slog.New(slog.DiscardHandler),
		Now: func() time.Time { return n.now }, FreeBytes: func() (int64, error) { return n.free, nil },
		IsDeleted: func(key accesslog.Key) bool { return key.Group == n.deleted },
	})
}

func (n *node) record(group, addr, path string, status int) {
	n.RecordAccess(proxy.AccessRecord{Group: group, GroupCreated: created, Client: netip.MustParseAddr(addr), Path: []byte(path), Status: status})
}

// flood records more successes than a second takes.
func (n *node) flood(group string) (requests int) {
	path := "/" + strings.Repeat("a", 1000)
	for range 1500 {
		n.record(group, "192.0.2.1", path, 200)
	}
	return 1500
}

func (n *node) list(group string, q client.AccessLogQuery) []client.AccessRecord {
	n.t.Helper()
	if q.Limit == 0 {
		q.Limit = 1 << 20
	}
	found, err := n.List(n.t.Context(), accesslog.KeyOf(group, created), q)
	if err != nil {
		n.t.Fatal(err)
	}
	return found
}

func (n *node) expectPaths(group string, q client.AccessLogQuery, want string) {
	n.t.Helper()
	var paths []string
	for _, r := range n.list(group, q) {
		paths = append(paths, r.Path)
	}
	if got := strings.Join(paths, " "); got != want {
		n.t.Errorf("%+v: got %.100q, want %q", q, got, want)
	}
}

func (n *node) files(group string) (paths []string, size int64) {
	paths, _ = filepath.Glob(filepath.Join(n.dir, group+"@*", "*"))
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			size += info.Size()
		}
	}
	return paths, size
}

func TestQueriesSpanFilesAndBuffer(t *testing.T) {
	n := newNode(t)
	n.record("web", "192.0.2.1", "/a", 200)
	n.record("api", "192.0.2.1", "/other", 200)
	n.Flush()

	n.now = created.Add(time.Minute)
	n.restart()
	n.record("web", "2001:db8::1", "/b", 404)
	n.Flush()
	n.record("web", "192.0.2.9", "/a/c", 403)

	for want, queries := range map[string][]client.AccessLogQuery{
		"/a/c /b /a": {{}},
		"/a/c /b":    {{Limit: 2}, {Status: "4xx"}, {Since: n.now}},
		"/a/c /a":    {{Path: "/a"}, {Client: "192.0.2.0/24"}},
		"/b /a":      {{Until: n.now.Add(time.Nanosecond)}},
		"/b":         {{Status: "404"}, {Client: "2001:DB8::1"}},
		"":           {{Client: "nobody"}},
	} {
		for _, q := range queries {
			n.expectPaths("web", q, want)
		}
	}

	later, err := n.List(t.Context(), accesslog.KeyOf("web", n.now), client.AccessLogQuery{Limit: 1})
	if len(later) > 0 || err != nil {
		t.Errorf("a later group of the name reads %v, %v", later, err)
	}
}

func TestClientsCannotForgeRecords(t *testing.T) {
	n := newNode(t)
	n.RecordAccess(proxy.AccessRecord{
		Group: "web", GroupCreated: created, Client: netip.MustParseAddr("fe80::1%eth0"), User: "anna", Method: []byte("GET"), Host: []byte("a\tb"),
		Path: []byte("/" + strings.Repeat("p", 2000)), UserAgent: []byte("x\n1\t2"), Status: 502, Bytes: 7, Duration: 1500 * time.Microsecond, Instance: "i1", Reason: "why",
	})
	n.Flush()

	want := client.AccessRecord{
		Time: created, Node: "n1", Client: "fe80::1", User: "anna", Method: "GET", Host: "a b", Path: "/" + strings.Repeat("p", 1023),
		UserAgent: "x 1 2", Status: 502, Bytes: 7, DurationMs: 1.5, Instance: "i1", Reason: "why",
	}
	if got := n.list("web", client.AccessLogQuery{}); !slices.Equal(got, []client.AccessRecord{want}) {
		t.Errorf("got %+v", got)
	}
}

func TestShardsAreRecorded(t *testing.T) {
	n := newNode(t)
	n.RecordAccess(proxy.AccessRecord{Group: "web", GroupCreated: created, UserAgent: []byte("curl"), Shard: 0, HasShard: true})
	n.Flush()
	if got := n.list("web", client.AccessLogQuery{}); len(got) != 1 || got[0].Shard == nil || *got[0].Shard != 0 || got[0].UserAgent != "curl" {
		t.Fatalf("got %+v", got)
	}

	// Release 0.5.0 wrote the same line without its last fields.
	paths, _ := n.files("web")
	text, err := os.ReadFile(paths[0])
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(paths[0], []byte(strings.Replace(string(text), "curl\t0\t\t\n", "curl\n", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	n.restart()
	if got := n.list("web", client.AccessLogQuery{}); len(got) != 1 || got[0].Shard != nil || got[0].UserAgent != "curl" {
		t.Errorf("of an earlier release, got %+v", got)
	}
}

func TestTracesAndTurnsAreRecorded(t *testing.T) {
	n := newNode(t)
	n.RecordAccess(proxy.AccessRecord{Group: "web", GroupCreated: created, TraceID: []byte("a1"), TurnID: "b1"})
	n.RecordAccess(proxy.AccessRecord{Group: "web", GroupCreated: created, TraceID: []byte("a2")})
	n.RecordAccess(proxy.AccessRecord{Group: "web", GroupCreated: created, TurnID: "a1"})
	n.Flush()

	got := n.list("web", client.AccessLogQuery{TraceID: "a1"})
	if len(got) != 1 || got[0].TraceID != "a1" || got[0].TurnID != "b1" || got[0].Shard != nil {
		t.Errorf("got %+v", got)
	}
}

func TestDamagedFileLosesOnlyItsDamagedLines(t *testing.T) {
	n := newNode(t)
	n.record("web", "192.0.2.1", "/a", 200)
	n.Flush()

	paths, _ := n.files("web")
	whole, _ := os.ReadFile(paths[0])
	if err := os.WriteFile(paths[0], slices.Concat([]byte("\x00\x00\n\n"), whole, whole[:len(whole)-1]), 0o600); err != nil {
		t.Fatal(err)
	}

	n.now = created.Add(time.Second)
	n.restart()
	n.record("web", "192.0.2.1", "/b", 200)
	n.Flush()
	n.expectPaths("web", client.AccessLogQuery{}, "/b /a")
}

func TestEveryRequestIsRecordedOrCounted(t *testing.T) {
	n := newNode(t)
	requests := n.flood("web")
	n.record("web", "192.0.2.1", "/failed", 500)
	n.Flush()

	n.free = 1 << 20
	requests += n.flood("web")
	n.Flush()
	n.free = 1 << 40
	n.record("web", "192.0.2.1", "/last", 500)

	found := n.list("web", client.AccessLogQuery{})
	counted := len(found)
	for _, r := range found {
		counted += int(r.Skipped)
	}
	if counted != requests+2 || len(found) > 1000 {
		t.Errorf("%d records stand for %d requests, want %d", len(found), counted, requests+2)
	}
	n.expectPaths("web", client.AccessLogQuery{Status: "5xx"}, "/last /failed")
}

func TestCrowdsDisplaceOnlyThemselves(t *testing.T) {
	n := newNode(t)
	n.record("quiet", "192.0.2.1", "/early", 200)
	for range 8 {
		n.flood("busy0")
		n.Flush()
	}
	if _, size := n.files("busy0"); size > 4<<20 || size < 2<<20 {
		t.Errorf("one group has %d bytes", size)
	}

	for k := range 8 {
		n.flood(fmt.Sprint("busy", k))
	}
	n.record("quiet", "192.0.2.1", "/late", 200)
	n.Flush()
	if _, size := n.files("*"); size > 6<<20 {
		t.Errorf("all groups have %d bytes", size)
	}
	n.expectPaths("quiet", client.AccessLogQuery{}, "/late /early")
}

func TestOldAndOrphanedLogsAreRemoved(t *testing.T) {
	n := newNode(t)
	for day := range 9 {
		n.now = created.AddDate(0, 0, day)
		n.record("web", "192.0.2.1", fmt.Sprint("/", day), 200)
		n.Flush()
	}
	n.expectPaths("web", client.AccessLogQuery{}, "/8 /7 /6 /5 /4 /3 /2 /1")

	n.deleted = "web"
	n.restart()
	n.Flush()
	if left, _ := os.ReadDir(n.dir); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

func BenchmarkRecordAccess(b *testing.B) {
	s := accesslog.New(accesslog.Config{
		Dir: b.TempDir(), Now: time.Now, FreeBytes: func() (int64, error) { return 1 << 40, nil }, IsDeleted: func(accesslog.Key) bool { return false },
	})
	r := proxy.AccessRecord{
		Group: "web", Client: netip.MustParseAddr("192.0.2.1"), Method: []byte("GET"), Host: []byte("shop.example.com"), Path: []byte("/cart"),
		UserAgent: []byte("curl/8.5.0"), Status: 200, Instance: "01JB7QK3ZN01JB7QK3ZN01JB7Q",
	}
	for k := 0; b.Loop(); k++ {
		s.RecordAccess(r)
		if k%2000 == 0 {
			s.Flush()
		}
	}
}

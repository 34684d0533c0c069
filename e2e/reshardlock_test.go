//go:build linux

package e2e_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func TestLockSurvivesReshard(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 3)
	f.keyspace(fsm.Keyspace{Name: "locks", Shards: 32})
	f.settled("locks", 3)
	c := f.any()
	run := func(wantCode int, args ...string) string {
		t.Helper()
		out, code := paceline(t.Context(), append([]string{"--endpoint", f.nodes[0].api()}, args...)...)
		if code != wantCode {
			t.Fatalf("%q: exit status %d, want %d: %s", args, code, wantCode, out)
		}
		return out
	}

	taken, err := c.PutKey(t.Context(), "locks", "deploy", []byte("alice"), time.Hour, client.IfAbsent())
	if err != nil {
		t.Fatal(err)
	}
	if out := run(0, "keyspace", "reshard", "locks", "--shards", "16"); !strings.Contains(out, "keyspace locks has 16 shards") {
		t.Fatalf("the reshard ends with %q", out)
	}

	owner, held, err := c.GetKey(t.Context(), "locks", "deploy")
	if err != nil || string(owner) != "alice" || held.Revision != taken.Revision || !held.ExpiresAt.Equal(taken.ExpiresAt) {
		t.Fatalf("the lock is %q, %+v, %v; it was taken as %+v", owner, held, err, taken)
	}
	run(5, "kv", "put", "locks/deploy", "bob", "--create-only")
	run(0, "kv", "delete", "locks/deploy", "--if-revision", strconv.FormatUint(taken.Revision, 10))

	next, err := c.PutKey(t.Context(), "locks", "deploy", []byte("bob"), time.Hour, client.IfAbsent())
	if err != nil || next.Revision <= taken.Revision {
		t.Fatalf("the next owner has %+v, %v, after revision %d", next, err, taken.Revision)
	}
}

package main

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

func ranges(splits ...string) *fsm.Keyspace {
	return &fsm.Keyspace{Strategy: fsm.ByRange, Splits: splits, Shards: len(splits) + 1}
}

// mustClaim claims the shard of a key.
func mustClaim(t *testing.T, f files, k *fsm.Keyspace, key string, epoch uint64) lease {
	t.Helper()
	shard, _ := sharding.ShardOf(k, key)
	l, err := f.claim(k, shard, epoch)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func mustPut(t *testing.T, f files, l lease, key, value string) {
	t.Helper()
	if err := f.put(l, key, []byte(value)); err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, f files, l lease, key, want string) {
	t.Helper()
	if value, err := f.get(l, key); string(value) != want || err != nil {
		t.Errorf("%s is %q, want %q: %v", key, value, want, err)
	}
}

func expectFenced(t *testing.T, f files, l lease, key string) {
	t.Helper()
	_, reading := f.get(l, key)
	if writing := f.put(l, key, nil); !errors.Is(reading, errNewer) || !errors.Is(writing, errNewer) {
		t.Errorf("the old owner reads with %v, and writes with %v", reading, writing)
	}
}

// Who has lost a shard can neither write nor read it, whatever it knows.
func TestFilesRefuseOldOwners(t *testing.T) {
	f, k := files(t.TempDir()), ranges()
	old := mustClaim(t, f, k, "a", 10)
	mustPut(t, f, old, "a", "1")
	next := mustClaim(t, f, k, "a", 20)
	mustPut(t, f, next, "a", "2")

	if _, err := f.claim(k, 0, 10); !errors.Is(err, errNewer) {
		t.Errorf("claim of the old owner: %v", err)
	}
	expectFenced(t, f, old, "a")
	expect(t, f, next, "a", "2")
	expect(t, f, next, "b", "")
}

func TestDataFollowsTheLayout(t *testing.T) {
	f, first := files(t.TempDir()), ranges("m")
	low, high := mustClaim(t, f, first, "a", 10), mustClaim(t, f, first, "z", 10)
	mustPut(t, f, low, "a", "1")
	mustPut(t, f, low, "h", "2")

	second := ranges("f", "m")
	if mustClaim(t, f, second, "z", 10) != high {
		t.Error("the unchanged shard has another file")
	}
	expect(t, f, mustClaim(t, f, second, "h", 21), "h", "2")
	expectFenced(t, f, low, "a")
	if _, err := f.claim(first, 0, 11); !errors.Is(err, errNewer) {
		t.Errorf("a late claim in the old layout: %v", err)
	}
	expect(t, f, mustClaim(t, f, second, "a", 20), "a", "1")
	mustPut(t, f, high, "z", "3")

	// Any layout may follow, also the first one after a snapshot was restored.
	for n, k := range []*fsm.Keyspace{{Strategy: fsm.ByHash, Shards: 16}, first} {
		for key, value := range map[string]string{"a": "1", "h": "2", "z": "3"} {
			expect(t, f, mustClaim(t, f, k, key, uint64(30+n)), key, value)
		}
	}
	if left, _ := filepath.Glob(f.path("0*.json")); len(left) != first.Shards {
		t.Errorf("these files are left: %v", left)
	}
}

func TestMoveThatCrashedIsRepeated(t *testing.T) {
	f, first, second := files(t.TempDir()), ranges(), ranges("m")
	old := mustClaim(t, f, first, "z", 10)
	mustPut(t, f, old, "z", "1")

	if _, err := f.seal([]string{old.file}, second); err != nil {
		t.Fatal(err)
	}
	expectFenced(t, f, old, "z")
	expect(t, f, mustClaim(t, f, second, "z", 20), "z", "1")
}

package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func clusterAt(t *testing.T, level int) *holder {
	h := newDurableCluster(t)
	h.must(fsm.RaiseLevel{To: level})
	return h
}

func (h *holder) putKeyspace(k fsm.Keyspace) *fsm.Keyspace {
	h.t.Helper()
	h.must(fsm.PutKeyspace{Keyspace: k})
	stored, _ := h.m.State().Keyspaces.Get(k.Name)
	return stored
}

func TestNewKeyspacesAreAtomic(t *testing.T) {
	for name, c := range map[string]struct {
		keyspace           fsm.Keyspace
		shards, shardsAt16 int
		isAtomic           bool
	}{
		"default":      {fsm.Keyspace{Name: "default"}, 1, 1024, true},
		"a database":   {fsm.Keyspace{Name: "a", Database: new(1)}, 1, 1024, true},
		"no database":  {fsm.Keyspace{Name: "a", Database: new(0)}, 1024, 1024, true},
		"another name": {fsm.Keyspace{Name: "a"}, 1024, 1024, true},
		"with shards":  {fsm.Keyspace{Name: "default", Shards: 16}, 16, 16, true},
		"ranges":       {fsm.Keyspace{Name: "default", Strategy: fsm.ByRange, Splits: []string{"m"}}, 2, 2, true},
		"multi-writer": {fsm.Keyspace{Name: "default", Replication: fsm.Multi}, 1024, 1024, true},
		"with owners":  {fsm.Keyspace{Name: "default", Owners: "web"}, 1024, 1024, false},
	} {
		t.Run(name, func(t *testing.T) {
			h := clusterAt(t, fsm.LevelDefaults)
			h.must(durableGroup("web", false))
			if k := h.putKeyspace(c.keyspace); k.Shards != c.shards || k.IsAtomic() != c.isAtomic {
				t.Errorf("a new keyspace: %+v", k)
			}

			h = clusterAt(t, fsm.LevelDefaults-1)
			h.must(durableGroup("web", false))
			old := h.putKeyspace(c.keyspace)
			if old.Shards != c.shardsAt16 || old.IsAtomic() {
				t.Errorf("at level 16: %+v", old)
			}

			h.must(fsm.RaiseLevel{To: fsm.LevelDefaults})
			if k := h.putKeyspace(c.keyspace); k.Revision != old.Revision {
				t.Errorf("the same description changes it after the upgrade: %+v", k)
			}
		})
	}
}

func TestDurableKeysGetNoRedisDefaults(t *testing.T) {
	h := clusterAt(t, fsm.LevelDefaults)
	h.must(durableGroup("default", true))
	if owners, data := h.durableKeyspaces("default"); owners.Shards == 1 || owners.IsAtomic() || data.IsAtomic() {
		t.Errorf("%+v, %+v", owners, data)
	}
}

func TestTransactionsChangeOnlyWhenNamed(t *testing.T) {
	h := clusterAt(t, fsm.LevelDefaults)
	for _, setting := range []string{fsm.PerShard, fsm.Atomic, fsm.PerShard} {
		h.putKeyspace(fsm.Keyspace{Name: "a", Shards: 1, Transactions: setting})
		k := h.putKeyspace(fsm.Keyspace{Name: "a"})
		exported := h.m.State().Export(fsm.Ref{Kind: fsm.KindKeyspace, Name: "a"})["transactions"]
		if k.IsAtomic() != (setting == fsm.Atomic) || exported != setting {
			t.Errorf("%s: stored as %q, exported as %v", setting, k.Transactions, exported)
		}

		if warnings := k.ReshardWarnings(fsm.Layout{Strategy: fsm.ByHash, Shards: 16}); (len(warnings) > 0) != k.IsAtomic() {
			t.Errorf("%s: the warnings of a reshard are %q", setting, warnings)
		}
	}

	h.wantKind(fsm.Invalid, "admin", fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "a", Transactions: "on"}})
	h.must(durableGroup("web", false))
	h.wantKind(fsm.Invalid, "admin", fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "b", Owners: "web", Transactions: fsm.Atomic}})
}

func TestARestoredKeyspaceStillDividesTransactions(t *testing.T) {
	h := clusterAt(t, fsm.LevelDefaults)
	h.must(fsm.StageKeyspace{Keyspace: fsm.Keyspace{Name: "default", Shards: 1024}, Attempt: "a"})
	if k := h.m.State().StagedKeyspaces()[0]; k.IsAtomic() || k.Shards != 1024 {
		t.Errorf("%+v", k)
	}
}

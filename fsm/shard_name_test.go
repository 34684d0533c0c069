package fsm_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestInvalidShardNames(t *testing.T) {
	for _, tt := range []struct {
		strategy string
		names    map[string]int
		want     string
	}{
		{fsm.ByHash, map[string]int{"eu": 0}, "are for the strategies range and directory"},
		{fsm.ByDirectory, map[string]int{"eu": 4}, "there are 0 to 3"},
		{fsm.ByDirectory, map[string]int{"eu": -1}, "there are 0 to 3"},
		{fsm.ByDirectory, map[string]int{"eu": 1, "us": 1}, "gives shard 1 two names, eu and us"},
		{fsm.ByDirectory, map[string]int{"2": 1}, "beginning with a letter"},
		{fsm.ByDirectory, map[string]int{"": 1}, "beginning with a letter"},
		{fsm.ByDirectory, map[string]int{"e\x1bu": 1}, `"e\x1bu"`},
	} {
		k := fsm.Keyspace{Name: "regions", Strategy: tt.strategy, Shards: 4, ShardNames: tt.names}
		if err := k.Validate(); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%v: got %v, want %q", tt.names, err, tt.want)
		}
	}
}

func TestShardNamesFollowAReshard(t *testing.T) {
	ranges := &fsm.Keyspace{Strategy: fsm.ByRange, Shards: 3, Splits: []string{"eu", "us"}, ShardNames: map[string]int{"asia": 0, "eu": 1, "us": 2}}
	directory := &fsm.Keyspace{Strategy: fsm.ByDirectory, Shards: 8, ShardNames: map[string]int{"eu": 1, "us": 6}}

	for name, tt := range map[string]struct {
		from *fsm.Keyspace
		to   fsm.Layout
		want map[string]int
	}{
		"a split":          {ranges, fsm.Layout{Splits: []string{"c", "eu", "us"}}, map[string]int{"asia": 0, "eu": 2, "us": 3}},
		"a merge":          {ranges, fsm.Layout{Splits: []string{"us"}}, map[string]int{"asia": 0, "us": 1}},
		"another strategy": {ranges, fsm.Layout{Strategy: fsm.ByDirectory}, nil},
		"another entry":    {directory, fsm.Layout{Directory: map[string]int{"a": 1}}, directory.ShardNames},
		"fewer shards":     {directory, fsm.Layout{Shards: 4}, map[string]int{"eu": 1}},
	} {
		if got := tt.from.WithLayout(tt.from.CompleteLayout(tt.to)).ShardNames; !maps.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}

func TestADescriptionWithoutNamesKeepsThem(t *testing.T) {
	described := fsm.Keyspace{Name: "regions", Strategy: fsm.ByRange, Splits: []string{"eu", "us"}}
	named := described
	named.ShardNames = map[string]int{"asia": 0, "eu": 1}

	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Must(fsm.PutKeyspace{Keyspace: named}, fsm.PutKeyspace{Keyspace: described})

	if k, _ := c.State().Keyspaces.Get("regions"); !maps.Equal(k.ShardNames, named.ShardNames) {
		t.Errorf("the names are %v", k.ShardNames)
	}
}

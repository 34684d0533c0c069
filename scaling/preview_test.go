package scaling_test

import (
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
)

// Each case fills n1 with instances of one core, then adds the other nodes and previews the drain of n1.
func TestPreviewDrain(t *testing.T) {
	t.Parallel()
	type list = []fsm.Command
	const full = "no node can run it: n1 is draining; n2 does not have 1 core free"
	two := list{node("n2", "b", 100), node("n3", "c", 100)}
	for name, c := range map[string]struct {
		groups, then list
		avoid        map[string]string
		want         string
	}{
		"empty":                    {nil, two, nil, "[]"},
		"spread over zones":        {list{group("a", 4, 4, 8)}, two, nil, "[{a 4 map[n2:2 n3:2] 0 0 }]"},
		"at the maximum, in steps": {list{group("a", 8, 8, 8)}, two, nil, "[{a 8 map[n2:4 n3:4] 0 0 }]"},
		"beyond the launch rate":   {list{group("a", 60, 60, 120)}, two, nil, "[{a 60 map[n2:30 n3:30] 0 0 }]"},
		"a silent node":            {list{group("a", 2, 2, 4)}, two, map[string]string{"n2": "does not respond"}, "[{a 2 map[n3:2] 0 0 }]"},
		"groups compete for room": {list{group("a", 2, 2, 4), group("b", 2, 2, 4)}, list{node("n2", "b", 3)}, nil,
			"[{a 2 map[n2:2] 0 0 } {b 2 map[n2:1] 1 0 " + full + "}]"},
		"under way": {list{group("a", 1, 1, 2)}, list{two[0], fsm.DrainNode{Node: "n1", Drain: true},
			fsm.LaunchInstances{Group: "a", Term: 1, Launches: []fsm.Launch{{ID: "new", Node: "n2"}}}}, nil, "[{a 1 map[n2:1] 0 0 }]"},
		"a surplus": {list{group("a", 2, 0, 4)}, list{two[0], group("a", 1, 0, 1)}, nil, "[{a 2 map[n2:1] 0 1 the group has enough other instances}]"},
	} {
		s := &scene{cluster: newCluster(), id: newIDs()}
		s.must(t, node("n1", "a", 100), template("app", 1))
		s.must(t, c.groups...)
		s.fillUp(t, true)
		s.must(t, c.then...)
		state := s.State()
		digest := state.Digest()
		moves, err := scaling.PreviewDrain(state, "n1", state.Time(), c.avoid)
		if got := fmt.Sprint(moves); err != nil || got != c.want {
			t.Errorf("%s: %v\n got %s\nwant %s", name, err, got, c.want)
		}
		if state.Digest() != digest {
			t.Errorf("%s: the preview changed the state", name)
		}
	}
}

func BenchmarkPreviewDrain(b *testing.B) {
	s := crowd(b, 50, 100, 20)
	s.fillUp(b, true)
	for b.Loop() {
		if _, err := scaling.PreviewDrain(s.State(), "n01", s.State().Time(), nil); err != nil {
			b.Fatal(err)
		}
	}
}

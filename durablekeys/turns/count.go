package turns

import (
	"maps"
	"slices"
	"sync"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// Count names a counter of turns.
type Count struct {
	Group string
	// Kind is that of the turn. Result is committed, read, replayed or failed.
	Kind, Result string
}

// turnCounts counts the turns since the node started.
type turnCounts struct {
	mu     sync.Mutex
	counts map[Count]uint64
}

func (c *turnCounts) add(t *turn, err error) {
	if result := t.result(err); result != "" {
		c.raise(Count{Group: t.group, Kind: t.name(), Result: result})
	}
}

func (c *turnCounts) raise(count Count) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = map[Count]uint64{}
	}
	c.counts[count]++
}

// Counts returns the numbers of turns that this node has run. Those that a group can have begin at 0, or no rate would show
// their first rise.
func (r *Runner) Counts() map[Count]uint64 {
	st := r.cfg.Cluster.State()
	counts := map[Count]uint64{}
	for group, handles := range GroupsWithTurns(st) {
		for _, c := range countable {
			if c.needs != "" && !slices.Contains(handles, c.needs) {
				continue
			}
			for _, result := range c.results {
				counts[Count{Group: group, Kind: c.kind, Result: result}] = 0
			}
		}
	}

	r.counts.mu.Lock()
	defer r.counts.mu.Unlock()
	maps.DeleteFunc(r.counts.counts, func(c Count, _ uint64) bool { return !st.Groups.Has(c.Group) })
	maps.Copy(counts, r.counts.counts)
	return counts
}

var usualResults = []string{durablekeys.TurnCommitted, durablekeys.TurnReplayed, durablekeys.TurnFailed}

// countable has each kind of turn, what a version must handle to get it, and its results.
var countable = []struct {
	kind, needs string
	results     []string
}{
	{durablekeys.KindRequest, "", append([]string{durablekeys.TurnRead}, usualResults...)},
	{durablekeys.KindMessage, "", usualResults},
	{durablekeys.KindAlarm, "", usualResults},
	{durablekeys.KindTask, fsm.HandlesTasks, []string{durablekeys.TurnCommitted, durablekeys.TurnFailed}},
	{durablekeys.KindResult, fsm.HandlesTasks, usualResults},
	{durablekeys.KindQuestion, fsm.HandlesQuestions, []string{durablekeys.TurnRead, durablekeys.TurnFailed}},
	{durablekeys.KindOpen, fsm.HandlesListeners, usualResults},
	{durablekeys.KindFrame, fsm.HandlesListeners, usualResults},
	{durablekeys.KindClose, fsm.HandlesListeners, usualResults},
}

// GroupsWithTurns returns the groups whose release has turns, each with what that release handles.
func GroupsWithTurns(st *fsm.State) map[string][]string {
	groups := map[string][]string{}
	for name, g := range st.Groups.All() {
		t, err := st.TemplateAt(g.Release().Template, g.Release().Version)
		if err == nil && t.Turns {
			groups[name] = t.Handles
		}
	}
	return groups
}

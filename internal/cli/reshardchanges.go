package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// maxLayoutChanges is how many boundaries or entries a line of a dry run names.
const maxLayoutChanges = 5

// showLayoutChanges prints how a reshard changes the strategy, the boundaries and the entries.
func (a *app) showLayoutChanges(plan *client.ReshardPlan) {
	if !a.human() || plan.Method == client.ReshardNothing {
		return
	}

	from, to := plan.From, plan.To
	if from.Strategy != to.Strategy {
		_, _ = printf(a.Out, "  changes the strategy from %s to %s\n", from.Strategy, to.Strategy)
	}

	a.showLayoutChange("adds", "boundary", "boundaries", missingFrom(quotedSplits(from), quotedSplits(to)))
	a.showLayoutChange("removes", "boundary", "boundaries", missingFrom(quotedSplits(to), quotedSplits(from)))
	a.showLayoutChange("adds", "entry", "entries", missingFrom(quotedEntries(from), quotedEntries(to)))
	a.showLayoutChange("removes", "entry", "entries", missingFrom(quotedEntries(to), quotedEntries(from)))
}

func (a *app) showLayoutChange(verb, singular, plural string, items []string) {
	if len(items) == 0 {
		return
	}

	noun := plural
	if len(items) == 1 {
		noun = singular
	}

	list := strings.Join(items[:min(len(items), maxLayoutChanges)], ", ")
	if len(items) > maxLayoutChanges {
		list += fmt.Sprintf(" and %d more", len(items)-maxLayoutChanges)
	}
	_, _ = printf(a.Out, "  %s %d %s: %s\n", verb, len(items), noun, list)
}

// quotedSplits returns the boundaries in quotes, which expose commas, spaces and unprintable characters.
func quotedSplits(l fsm.Layout) (list []string) {
	for _, key := range l.Splits {
		list = append(list, fmt.Sprintf("%q", key))
	}
	return list
}

// quotedEntries includes the shards, so an entry that moves is both removed and added.
func quotedEntries(l fsm.Layout) (list []string) {
	for _, key := range slices.Sorted(maps.Keys(l.Directory)) {
		list = append(list, fmt.Sprintf("%q=%d", key, l.Directory[key]))
	}
	return list
}

// missingFrom returns, in their order, the items that a list lacks.
func missingFrom(list, items []string) []string {
	isListed := make(map[string]bool, len(list))
	for _, item := range list {
		isListed[item] = true
	}
	return slices.DeleteFunc(slices.Clone(items), func(item string) bool { return isListed[item] })
}

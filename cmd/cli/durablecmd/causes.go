package durablecmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	// One command reads the turns of at most maxWalked keys, each of which is in the audit trail. It begins no read after walkTime.
	maxWalked, walkTime = 32, 10 * time.Second
	// shownGaps is how many of a walk's gaps are printed.
	shownGaps = 6
)

// place is a key of a group. Without a key, it stands for the group's failed turns.
type place struct{ group, key string }

func placeOf(t *client.DurableTurn) place {
	return place{t.Group, output.ExactKey(t.Key, t.KeyBase64)}
}

func endOf(l client.DurableTurnLink) place {
	return place{l.Group, output.ExactKey(l.Key, l.KeyBase64)}
}

// seenFrom names the key, with its group if that is another.
func (p place) seenFrom(group string) string {
	if p.group == group {
		return receiverText("", p.key)
	}
	return receiverText(p.group, p.key)
}

// openFailures returns the last try of each failed turn that has not succeeded since.
func openFailures(turns []client.DurableTurn) (open []client.DurableTurn) {
	for n, t := range turns {
		isRepeated := slices.ContainsFunc(turns[n+1:], func(later client.DurableTurn) bool { return later.ID == t.ID })
		if t.Result == durablekeys.TurnFailed && !isRepeated {
			open = append(open, t)
		}
	}
	return open
}

// isRefusal reports whether a repeat would get the same error.
func isRefusal(err error) bool {
	return slices.Contains([]fsm.Kind{fsm.Unauthorized, fsm.Forbidden, fsm.NotFound}, client.CodeOf(err))
}

// walk follows the links between turns. It reads each key once, with the caller's rights to that key's group.
type walk struct {
	client *client.Client
	began  time.Time
	// missing are the nodes that the caller has reported already.
	missing []string
	// lists has nil for a key that could not be read, and refused has the groups that cannot.
	lists   map[place]*client.DurableTurns
	refused map[string]bool
	visited map[*client.DurableTurn]bool
	// gaps say what the walk may have missed. The links that lead to no turn are last, because there may be many.
	gaps, looseEnds []string
}

func newWalk(c *client.Client, start place, list *client.DurableTurns) *walk {
	return &walk{
		client: c, began: time.Now(), missing: list.MissingNodes,
		lists: map[place]*client.DurableTurns{start: list}, refused: map[string]bool{}, visited: map[*client.DurableTurn]bool{},
	}
}

func noteOnce(notes *[]string, format string, args ...any) {
	if note := fmt.Sprintf(format, args...); !slices.Contains(*notes, note) {
		*notes = append(*notes, note)
	}
}

func (w *walk) explainGaps(out *output.Printer) {
	all := slices.Concat(w.gaps, w.looseEnds)
	for _, gap := range all[:min(len(all), shownGaps)] {
		out.Notef("%s", gap)
	}
	if len(all) > shownGaps {
		out.Notef("and %d more such notes", len(all)-shownGaps)
	}
}

// read returns the turns of a key, and whether it could read them.
func (w *walk) read(ctx context.Context, at place) (turns []client.DurableTurn, isRead bool) {
	if _, hasTried := w.lists[at]; !hasTried && !w.refused[at.group] {
		w.fetch(ctx, at)
	}
	if list := w.lists[at]; list != nil {
		return list.Turns, true
	}
	return nil, false
}

func (w *walk) fetch(ctx context.Context, at place) {
	if len(w.lists) >= maxWalked || time.Since(w.began) > walkTime {
		noteOnce(&w.gaps, "not all keys were searched; to list the failed turns of all: paceline durable turns %s", at.group)
		return
	}

	list, err := w.client.ListDurableTurns(ctx, at.group, at.key)
	if err != nil {
		w.lists[at], w.refused[at.group] = nil, isRefusal(err)
		noteOnce(&w.gaps, "cannot follow turns into group %s: %v", at.group, err)
		return
	}

	w.lists[at] = list
	if len(list.MissingNodes) > 0 && !slices.Equal(list.MissingNodes, w.missing) {
		noteOnce(&w.gaps, "the turns of other keys may be missing, because these nodes did not respond: %s", strings.Join(list.MissingNodes, ", "))
	}
}

// laterSuccesses returns, by ID, when failed turns have succeeded in a later try. It checks the newest first.
func (w *walk) laterSuccesses(ctx context.Context, failures []client.DurableTurn) map[string]time.Time {
	successes := map[string]time.Time{}
	for _, f := range slices.Backward(failures) {
		turns, _ := w.read(ctx, placeOf(&f))
		for _, t := range turns {
			hasSucceeded := t.Result != durablekeys.TurnFailed && t.Result != durablekeys.TurnUnknown
			if t.ID == f.ID && hasSucceeded && t.Time.After(f.Time) {
				successes[f.ID] = t.Time
			}
		}
	}
	return successes
}

// chainOf returns the causes of a turn, its tries, and its effects.
func (w *walk) chainOf(ctx context.Context, turn *client.DurableTurn) (chain []client.DurableTurn) {
	for cause := w.causeOf(ctx, turn); cause != nil && !w.visited[cause]; cause = w.causeOf(ctx, cause) {
		w.visited[cause] = true
		chain = append(chain, *cause)
	}
	slices.Reverse(chain)

	return append(chain, w.descend(ctx, placeOf(turn), func(t *client.DurableTurn) bool { return t.ID == turn.ID })...)
}

// causeOf returns the turn that has started another, or nil.
func (w *walk) causeOf(ctx context.Context, t *client.DurableTurn) *client.DurableTurn {
	if t.CausedBy == nil {
		return nil
	}

	at := endOf(*t.CausedBy)
	turns, isRead := w.read(ctx, at)
	for n := range turns {
		if slices.ContainsFunc(turns[n].Started, func(l client.DurableTurnLink) bool { return l.ID == t.CausedBy.ID }) {
			return &turns[n]
		}
	}
	if isRead {
		noteOnce(&w.gaps, "the history of key %s does not have the turn that caused %s", at.seenFrom(t.Group), shortID(t))
	}
	return nil
}

// descend returns the turns of a key that match, each followed by all that it has caused.
func (w *walk) descend(ctx context.Context, at place, matches func(*client.DurableTurn) bool) (found []client.DurableTurn) {
	turns, _ := w.read(ctx, at)
	for n := range turns {
		t := &turns[n]
		if w.visited[t] || !matches(t) {
			continue
		}

		w.visited[t] = true
		found = append(found, *t)
		for _, l := range t.Started {
			found = append(found, w.follow(ctx, t, l)...)
		}
	}
	return found
}

// follow returns all that a turn has caused through one link. It notes a message or a task that has not run.
func (w *walk) follow(ctx context.Context, t *client.DurableTurn, l client.DurableTurnLink) []client.DurableTurn {
	isEffect := func(other *client.DurableTurn) bool { return other.CausedBy != nil && other.CausedBy.ID == l.ID }
	effects := w.descend(ctx, endOf(l), isEffect)

	list := w.lists[endOf(l)]
	switch {
	case list == nil, slices.ContainsFunc(list.Turns, func(other client.DurableTurn) bool { return isEffect(&other) }):
	case l.Kind == durablekeys.LinkListener, l.Kind == durablekeys.KindQuestion: // an answered question has no record
	case t.Time.Before(list.Since):
		noteOnce(&w.looseEnds, "a %s from %s has not run, or is no longer in the history", l.Kind, placeOf(t).seenFrom(t.Group))
	case l.Kind == durablekeys.KindMessage:
		noteOnce(&w.looseEnds, "a message from %s to %s has not run; `paceline durable messages` lists a sender's waiting ones",
			placeOf(t).seenFrom(t.Group), endOf(l).seenFrom(t.Group))
	case l.Kind == durablekeys.KindTask:
		noteOnce(&w.looseEnds, "a task of %s has not ended a run; `paceline durable tasks` lists a key's unfinished ones", placeOf(t).seenFrom(t.Group))
	}
	return effects
}

// failuresCausedBy returns the open failures of other keys that a key has led to, the oldest first. It begins with the group's
// failed turns, because a message can keep failing long after the history has lost the turn that sent it.
func (w *walk) failuresCausedBy(ctx context.Context, at place) []client.DurableTurn {
	isFromKey := func(t *client.DurableTurn) bool { return t.CausedBy != nil && endOf(*t.CausedBy) == at }

	var effects []client.DurableTurn
	failures, _ := w.read(ctx, place{group: at.group})
	for _, f := range slices.Backward(failures) {
		if isFromKey(&f) {
			effects = append(effects, w.descend(ctx, placeOf(&f), func(t *client.DurableTurn) bool { return t.ID == f.ID })...)
		}
	}
	for _, own := range slices.Backward(w.lists[at].Turns) {
		effects = append(effects, w.descend(ctx, at, func(t *client.DurableTurn) bool { return t.ID == own.ID })...)
	}

	effects = slices.DeleteFunc(effects, func(t client.DurableTurn) bool { return placeOf(&t) == at })
	slices.SortStableFunc(effects, func(a, b client.DurableTurn) int { return a.Time.Compare(b.Time) })
	return openFailures(effects)
}

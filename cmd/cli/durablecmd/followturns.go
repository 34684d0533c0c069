package durablecmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/async"
)

// followEvery is how often --follow asks. Each request is in the audit trail.
const followEvery = 2 * time.Second

// try identifies one try of a turn.
type try struct {
	node, id string
	time     int64
}

// follower prints each try once.
type follower struct {
	out *output.Printer
	// printed has the tries of the last list, and those of its missing nodes.
	printed map[try]bool
	missing []string
	// upTo is the time up to which it has accounted for all turns; zero before the first list.
	upTo time.Time
}

// followTurns prints new turns until ctx ends. After its first list, it outlasts any error but a refusal.
func followTurns(ctx context.Context, out *output.Printer, c *client.Client, at place) error {
	f := &follower{out: out, printed: map[try]bool{}}
	for isFirst := true; isFirst || async.Sleep(ctx, followEvery); isFirst = false {
		list, err := turnsOf(ctx, c, at)
		switch {
		case ctx.Err() != nil: // an interrupt is how it ends
			return nil
		case err != nil && (isFirst || isRefusal(err)):
			return err
		case err != nil:
			out.Notef("cannot list the turns, and will try again: %v", err)
			continue
		}

		if err := f.show(list); err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) show(list *client.DurableTurns) error {
	if !slices.Equal(list.MissingNodes, f.missing) {
		noteMissing(f.out, list.MissingNodes)
	}
	f.missing = list.MissingNodes

	hasNew := slices.ContainsFunc(list.Turns, func(t client.DurableTurn) bool { return !f.printed[tryOf(&t)] })
	if hasNew && !f.upTo.IsZero() && list.Since.After(f.upTo) {
		f.out.Notef("turns before %s may have been skipped", f.out.Stamp(list.Since))
	}
	f.advance(list.Since)

	before := maps.Clone(f.printed)
	maps.DeleteFunc(f.printed, func(t try, _ bool) bool { return !slices.Contains(f.missing, t.node) })
	for _, t := range list.Turns {
		f.printed[tryOf(&t)] = true
		f.advance(t.Time)
		if before[tryOf(&t)] {
			continue
		}
		if err := writeTurnLine(f.out, &t); err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) advance(to time.Time) {
	if to.After(f.upTo) {
		f.upTo = to
	}
}

func tryOf(t *client.DurableTurn) try { return try{t.Node, t.ID, t.Time.UnixNano()} }

func writeTurnLine(out *output.Printer, t *client.DurableTurn) error {
	if out.ForPrograms() {
		return out.EncodeStreamed(out.Stdout, t)
	}

	line := t.ID
	if out.ForPeople() {
		line = fmt.Sprintf("%s  %s  %s: %s → %s (version %s, %s)", out.Stamp(t.Time), shortID(t), placeOf(t).seenFrom(t.Group), t.Cause,
			strings.TrimSuffix(describeResult(out, t)+"; "+describeDetails(t, out.Format == "wide"), "; "), output.Dash(countUnlessZero(t.Version)), describeWaits(t))
	}
	_, err := fmt.Fprintln(out.Stdout, output.EscapeField(line))
	return err
}

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// listenerParts are the parts of the section listeners.
func listenerParts() []durableSection {
	return []durableSection{
		{"fanout", measureFanout},
		{"idle", measureIdleListeners},
		{"machine", machineKilled.measurePauses},
		{"frozen", machineFrozen.measurePauses},
	}
}

func measureListeners(ctx context.Context, o *durableOptions, r *report) error {
	for _, part := range listenerParts() {
		if !slices.Contains(o.listenerParts, part.name) {
			continue
		}

		began := time.Now()
		if err := part.measure(ctx, o, r); err != nil {
			return fmt.Errorf("%s: %w", part.name, err)
		}
		o.log("  %s took %s", part.name, time.Since(began).Round(time.Second))
	}
	return nil
}

// fanout is one large room of a chat.
type fanout struct {
	*chatStack
	audience *audience
}

// measureFanout runs both chats at once, and lets them take turns to post.
func measureFanout(ctx context.Context, o *durableOptions, r *report) error {
	chats, err := o.startChats(ctx, nil)
	if err != nil {
		return err
	}
	defer closeChats(chats)

	var rooms []fanout
	for _, s := range chats {
		a, err := s.gather(ctx, s.fronts, []string{"hall"}, fanoutListeners)
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		defer a.close()

		f := fanout{s, a}
		if err := f.post(ctx, warmPosts); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		rooms = append(rooms, f)
	}

	for rep := range o.reps {
		for turn := range rooms {
			f := rooms[(turn+rep)%len(rooms)]
			if err := f.measurePass(ctx, o, rep, r); err != nil {
				return fmt.Errorf("%s: %w", f.name, err)
			}
		}
	}

	for _, f := range rooms {
		if err := f.audience.verify(ctx); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		f.reportDelays(r)
	}
	return nil
}

// post sends each post when it is due, whether or not the earlier ones have arrived, and then waits for all.
func (f fanout) post(ctx context.Context, count int) error {
	due := time.Now()
	for range count {
		due = due.Add(time.Second / postRate)
		if err := errors.Join(f.audience.rooms[0].post(ctx), pause(ctx, time.Until(due))); err != nil {
			return err
		}
	}
	return f.audience.awaitPosts(ctx)
}

func (f fanout) measurePass(ctx context.Context, o *durableOptions, rep int, r *report) error {
	profile := fmt.Sprintf("listeners-fanout-rep%d", rep+1)
	used, err := f.cpuDuring(o.profiles, profile, func() error { return f.post(ctx, o.posts) })
	if err != nil {
		return err
	}

	each := perRequest(used, o.posts*fanoutListeners)
	r.add(f.name, key{"listeners", "CPU a delivered frame", "µs", median}, each)
	o.log("  %s: CPU %.1f µs a delivered frame", f.name, each)
	return nil
}

// reportDelays pools all passes, because one has too few posts for a p99.
func (f fanout) reportDelays(r *report) {
	delays := f.audience.rooms[0].delays()[warmPosts:]
	slices.Sort(delays)

	name := fmt.Sprintf("from a post to the last of %d listeners, ", fanoutListeners)
	r.add(f.name, key{"listeners", name + "p50", "ms", median}, ms(quantile(delays, 0.5)))
	r.add(f.name, key{"listeners", name + "p99", "ms", median}, ms(quantile(delays, 0.99)))
}

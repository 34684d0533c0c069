package main

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"
)

// measurePauses measures what the listeners at the other two nodes notice of a fault. The baseline has no failover.
func (f counterFault) measurePauses(ctx context.Context, o *durableOptions, r *report) error {
	if !slices.Contains(o.systems, stackTurns) {
		return nil
	}

	pairs := (o.trials + 1) / 2
	for trial := range 2 * pairs {
		if err := f.tryInChat(ctx, o, trial%2 == 1, r); err != nil {
			return err
		}
	}
	return nil
}

func (f counterFault) tryInChat(ctx context.Context, o *durableOptions, hitsLeader bool, r *report) error {
	s, c, err := o.startTurnChat(ctx, nil)
	if err != nil {
		return err
	}
	defer s.close()

	victims, err := f.aim(ctx, c, hitsLeader)
	if err != nil {
		return err
	}
	a, err := s.gather(ctx, s.fronts, keysToProbe(), 2*len(s.fronts))
	if err != nil {
		return err
	}
	defer a.close()

	if err := a.converse(ctx, time.Second); err != nil {
		return err
	}
	struck := time.Now()
	if err := signalAll(victims, f.signal); err != nil {
		return err
	}
	err = a.converseUntilRecovered(ctx)
	recovered := time.Now()
	if f.signal == syscall.SIGSTOP { // what hangs there goes on, and must publish nothing again
		err = errors.Join(err, signalAll(victims, syscall.SIGCONT), a.converse(ctx, afterThaw))
	}
	if err := errors.Join(err, a.verify(ctx)); err != nil {
		return err
	}

	fault := "a machine is killed"
	if f.signal == syscall.SIGSTOP {
		fault = "a machine freezes"
	}
	before, longest := a.longestPause(time.Time{}, struck), a.longestPause(struck, recovered)
	r.add(stackTurns, key{"listeners", "longest pause when " + fault + ", " + raftRole(hitsLeader), "ms", worst}, ms(longest))
	o.log("  %s, %s: the longest pause is %.0f ms; %.0f ms before the fault", fault, raftRole(hitsLeader), ms(longest), ms(before))
	return nil
}

// converse posts in each room every chatPause, unless its last post has not yet returned to its sender.
func (a *audience) converse(ctx context.Context, length time.Duration) error {
	for end := time.Now().Add(length); time.Now().Before(end); {
		for _, room := range a.rooms {
			if room.isWaiting() {
				continue
			}
			if err := room.post(ctx); err != nil {
				return err
			}
		}

		if err := pause(ctx, chatPause); err != nil {
			return err
		}
	}
	return nil
}

func (r *roomLedger) isWaiting() bool {
	if len(r.sent) == 0 {
		return false
	}
	arrivals, _ := r.sender(len(r.sent) - 1).heard()
	return len(arrivals) < len(r.sent)
}

// converseUntilRecovered converses until no listener has had a pause for calmChat, so that a second pause is not missed.
// It leaves a closed listener to the ledger.
func (a *audience) converseUntilRecovered(ctx context.Context) error {
	began := time.Now()
	for calmSince := began; time.Since(calmSince) < calmChat; {
		if time.Since(began) > healDeadline {
			return errors.New("some listeners still have pauses")
		}
		if err := a.converse(ctx, quickPoll); err != nil {
			return err
		}
		if slices.ContainsFunc(a.rooms, (*roomLedger).hasPause) {
			calmSince = time.Now()
		}
	}
	return nil
}

// hasPause reports whether a connected listener has got no frame for noticedPause.
func (r *roomLedger) hasPause() bool {
	return slices.ContainsFunc(r.listeners, func(l *listener) bool {
		arrivals, err := l.heard()
		return err == nil && (len(arrivals) == 0 || time.Since(arrivals[len(arrivals)-1].at) > noticedPause)
	})
}

func (a *audience) longestPause(from, to time.Time) (longest time.Duration) {
	for _, room := range a.rooms {
		longest = max(longest, room.longestPause(from, to))
	}
	return longest
}

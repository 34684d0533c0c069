//go:build linux

package e2e_test

import (
	"context"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// TestTransfers hands leadership to living, stopped and frozen nodes in turn, while a client writes.
// No write may fail. The longest one is logged.
func TestTransfers(t *testing.T) {
	full(t)
	f := running(t, 3)
	var longest time.Duration

	for round := range repeats(3, 201) {
		leader := f.leader()
		target, bystander := f.others(leader)[0], f.others(leader)[1]
		heal := func() {}
		switch round % 3 {
		case 1:
			target.kill()
			heal = target.start
		case 2:
			target.signal(syscall.SIGSTOP)
			heal = func() { target.signal(syscall.SIGCONT) }
		}

		transferred := make(chan error, 1)
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond) // for the client's retries
			defer cancel()
			_, err := bystander.cli().TransferLeadership(ctx, target.name)
			transferred <- err
		}()

		for n := 0; len(transferred) == 0 || n < 10; n++ {
			began := time.Now()
			mustPut(t, bystander.cli(), "transfer", strconv.Itoa(n))
			longest = max(longest, time.Since(began))
		}
		if err := <-transferred; err == nil && round%3 != 0 {
			t.Errorf("round %d: leadership went to %s, which is away", round, target.name)
		}

		heal()
		f.whole()
	}
	t.Logf("the longest write took %s", longest.Round(time.Millisecond))
}

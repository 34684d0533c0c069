package listeners_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/listeners"
	"github.com/pacelinehq/paceline/internal/async"
)

// slowLeader takes a time to respond, and counts the calls and their bytes.
type slowLeader struct {
	delay        time.Duration
	calls, bytes int
}

func (l *slowLeader) CallLeader(ctx context.Context, _, _ string, call []byte) ([]byte, error) {
	l.calls++
	l.bytes += len(call)
	async.Sleep(ctx, l.delay)
	return []byte("{}"), ctx.Err()
}

func (l *slowLeader) relay(t *testing.T) (show func([]byte), finish func()) {
	return listeners.NewHub(listeners.Config{Caller: l}).Relay(t.Context(), "lots", 1, entries.TaskRef{Key: "a"})
}

// When a node stops, a task's response is still read after its run has returned.
func TestARelayIgnoresProgressOnceItIsFinishing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := &slowLeader{delay: time.Millisecond}
		show, finish := leader.relay(t)
		show([]byte("1"))
		finish()

		show([]byte("2"))
		synctest.Wait()
		if leader.calls != 1 {
			t.Errorf("the leader has got %d calls", leader.calls)
		}
	})
}

func TestASilentLeaderCostsATaskLittleMemoryAndTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, began := &slowLeader{delay: time.Hour}, time.Now()
		show, finish := leader.relay(t)
		for range 10_000 {
			show([]byte(strings.Repeat("x", 1000)))
		}
		finish()

		if took := time.Since(began); leader.bytes > 1<<20 || took > time.Second {
			t.Errorf("%d bytes have waited, and the result has waited for %s", leader.bytes, took)
		}
	})
}

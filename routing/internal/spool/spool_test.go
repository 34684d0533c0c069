package spool_test

import (
	"errors"
	"io"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/spool"
	"github.com/pacelinehq/paceline/routing/internal/timed"
)

func TestABodyIsChargedUntilItIsClosed(t *testing.T) {
	clock := timed.NewClock()
	var claim budget.Claim
	budget.New(budget.Cost{Files: 100, Bytes: 1 << 30}, clock.Now).Open(&claim, holder{}, budget.Owner{})
	space := spool.NewSpace(spool.Config{Dir: t.TempDir(), MaxMiB: 4}, clock)
	body := space.Open("web", netip.Addr{}, &claim, time.Minute)

	want := strings.Repeat("abc", 1<<19)
	for _, piece := range []string{want[:10], want[10:]} { // the first stays in memory until the second comes
		if _, err := io.WriteString(body, piece); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		var got strings.Builder
		if _, err := body.WriteTo(&got); err != nil || got.String() != want {
			t.Errorf("read %d of %d bytes back: %v", got.Len(), len(want), err)
		}
	}

	_, err := io.WriteString(body, want)
	if failure, ok := errors.AsType[*spool.Error](err); !ok || !errors.Is(failure.Err, spool.ErrFull) || space.UsedMiB() != 2 {
		t.Errorf("beyond the service's half: %v, with %d MiB", err, space.UsedMiB())
	}
	body.Close()
	if used := space.UsedMiB(); used != 0 {
		t.Errorf("%d MiB stay charged", used)
	}
}

type holder struct{}

func (holder) IdleSince() (time.Duration, bool) { return 0, false }
func (holder) Shed()                            {}

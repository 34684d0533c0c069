package fairlimit_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/fairlimit"
)

func newPool(log *strings.Builder) *fairlimit.Pool {
	return fairlimit.New(fairlimit.Config{Name: "waits", Limit: 64, Reserve: 16, Logger: slog.New(slog.NewTextHandler(log, nil))})
}

func token(name string) fairlimit.Holder { return fairlimit.Holder{Kind: "token", Name: name} }

// takeAll returns how many places a holder gets.
func takeAll(p *fairlimit.Pool, name string) (n int) {
	for n < 1000 && p.Take(token(name)) {
		n++
	}
	return n
}

func TestEachGreedyHolderGetsHalfOfTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		p := newPool(&log)
		for k, want := range []int{64, 8, 4, 2, 1, 1, 0} {
			if got := takeAll(p, string(rune('a'+k))); got != want {
				t.Errorf("holder %d gets %d places, want %d", k, got, want)
			}
		}

		p.Release(token("a"))
		if p.Take(token("a")) || !p.Take(token("z")) {
			t.Error("a free place of the reserve goes to the largest holder")
		}
		if u := p.Usage(); u.Used != 80 || u.Refused != 8 {
			t.Errorf("the usage is %+v", u)
		}

		synctest.Wait()
		if strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), `client="token a" holds=64`) {
			t.Errorf("the log has %q", log.String())
		}
	})
}

func TestAPoolCountsAsFullForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(&strings.Builder{})
		wantFullSince := func(after time.Duration, want time.Time) {
			t.Helper()
			<-time.After(after)
			if got := p.Usage().FullSince; !got.Equal(want) {
				t.Errorf("it is full since %s, want %s", got, want)
			}
		}
		wantFullSince(0, time.Time{})

		began := time.Now()
		takeAll(p, "a")
		wantFullSince(time.Hour, began)

		p.Release(token("a"))
		takeAll(p, "a")
		p.Release(token("a"))
		wantFullSince(29*time.Second, began)
		wantFullSince(time.Second, time.Time{})

		takeAll(p, "a")
		wantFullSince(0, time.Now())
	})
}

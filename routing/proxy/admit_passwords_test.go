package proxy_test

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/routing/proxy"
)

func TestAnOverloadedQueueIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		perHash           time.Duration
		guessers, guesses int
		want              []string
	}{
		"all get their turn":                {100 * time.Millisecond, 20, 20, nil},
		"one guesser reaches its own limit": {10 * time.Millisecond, 1, 40, nil},
		"the queue is full":                 {10 * time.Millisecond, 100, 100, []string{"site"}},
		"the wait is too long":              {700 * time.Millisecond, 20, 20, []string{"site"}},
		"the pause after a hash is long":    {6 * time.Second, 2, 2, []string{"site"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, logIn := proxy.SlowSite(t.Context(), c.perHash, "anna")
				var wg sync.WaitGroup
				for k := range c.guesses {
					wg.Go(func() { logIn(netip.AddrFrom4([4]byte{10, byte(k % c.guessers), 0, 1}), fmt.Sprint("anna:guess", k)) })
				}
				wg.Wait()
				if got := p.GroupsRefusingLogins(); !slices.Equal(got, c.want) {
					t.Errorf("got %v, want %v", got, c.want)
				}

				<-time.After(30 * time.Second) // of the bubble
				if got := p.GroupsRefusingLogins(); got != nil {
					t.Errorf("%v is still reported", got)
				}
			})
		})
	}
}

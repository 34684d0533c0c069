package password_test

import (
	"fmt"
	"net/http"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/password"
)

// A hash of the highest cost takes a quarter of a second, so a node checks two a second. The guessers send twenty.
func TestGuessersDoNotStarveFirstLogins(t *testing.T) {
	spread := func(k int) string { return fmt.Sprintf("%d.%d.0.1", 10+k/256, k%256) }
	for name, c := range map[string]struct {
		guesser func(k int) string
		user    string
		typos   int
	}{
		"a hundred networks":               {func(k int) string { return spread(k % 100) }, "admin", 0},
		"the user mistypes":                {func(k int) string { return spread(k % 30) }, "admin", 2},
		"the user's neighbors":             {func(k int) string { return fmt.Sprint("192.0.3.", k%100) }, "admin", 0},
		"ever new addresses of a provider": {func(k int) string { return fmt.Sprintf("2001:db8:%x::1", k) }, "admin", 0},
		"ever new networks, another name":  {spread, "anna", 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				logIn := password.SlowLogins(t.Context(), 250*time.Millisecond, "admin", "anna")
				var wg sync.WaitGroup
				defer wg.Wait()

				const guesses, userComesAt = 3000, 2400
				for k := range guesses {
					wg.Go(func() {
						if status := logIn(netip.MustParseAddr(c.guesser(k)), fmt.Sprint("admin:guess", k)); status == 0 {
							t.Errorf("guess %d was admitted", k)
						}
					})
					if k == userComesAt {
						wg.Go(func() { openPage(t, logIn, c.user, c.typos) })
					}
					<-time.After(50 * time.Millisecond) // of the bubble
				}
			})
		})
	}
}

// openPage mistypes the password, and then sends a page's requests at once.
func openPage(t *testing.T, logIn func(netip.Addr, string) int, user string, typos int) {
	client := netip.MustParseAddr("192.0.2.1")
	for range typos {
		if status := logIn(client, user+":rihgt"); status != http.StatusUnauthorized {
			t.Errorf("a typo got %d", status)
		}
	}

	var wg sync.WaitGroup
	began := time.Now()
	for range 3 {
		wg.Go(func() {
			status := logIn(client, user+":right")
			if took := time.Since(began); status != 0 || took > 2*time.Second { // of the bubble
				t.Errorf("the right password got %d after %v", status, took)
			}
		})
	}
	wg.Wait()
}

// The waiters of a user are released when one of them matches the hash. That must not admit the others.
func TestAMatchAdmitsOnlyTheRightPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logIn := password.SlowLogins(t.Context(), time.Second, "anna")
		var wg sync.WaitGroup
		for k, c := range []struct {
			login string
			want  int
		}{{"anna:right", 0}, {"anna:wrong", http.StatusUnauthorized}, {"anna:right", 0}} {
			wg.Go(func() {
				if got := logIn(netip.AddrFrom4([4]byte{10, byte(k), 0, 1}), c.login); got != c.want {
					t.Errorf("%s got %d", c.login, got)
				}
			})
			synctest.Wait()
		}
		wg.Wait()
	})
}

func TestABurstOfGuessesDelaysALoginByOneHash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logIn := password.SlowLogins(t.Context(), 400*time.Millisecond, "anna")
		var wg sync.WaitGroup
		for k := range 200 {
			wg.Go(func() { logIn(netip.MustParseAddr("10.0.0.1"), fmt.Sprint("anna:guess", k)) })
		}
		synctest.Wait()

		openPage(t, logIn, "anna", 0)
		wg.Wait()
	})
}

func TestACrowdOfGuessersLocksOutNoKnownUser(t *testing.T) {
	for _, c := range []struct {
		user   string
		stride uint32 // between the guessers' addresses, from 10.0.0.0 on
		waits  bool
	}{{"192.0.2.2", 1, false}, {"10.0.255.2", 1, true}, {"192.0.2.2", 1 << 16, true}} {
		known, unknown := password.WaitsAfterACrowdOfGuessers(netip.MustParseAddr(c.user), c.stride)
		if known != 0 || (unknown > 0) != c.waits {
			t.Errorf("%+v: a user who has logged in waits %v, and a first login %v", c, known, unknown)
		}
	}
}

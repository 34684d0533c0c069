package sample_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cmd/app/sample"
)

// fakeProxies respond at the address "up:80", and begin a session for each request without a cookie.
type fakeProxies struct{ requests, sessions atomic.Int64 }

func (p *fakeProxies) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host != "up:80" || r.Host != "shop.test" {
		return nil, errors.New("connection refused")
	}

	p.requests.Add(1)
	w := httptest.NewRecorder()
	if len(r.Cookies()) == 0 {
		p.sessions.Add(1)
		http.SetCookie(w, &http.Cookie{Name: "session", Value: "x"})
	}
	return w.Result(), nil
}

func TestLoadEndsByItselfAndAvoidsADeadProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakeProxies{}
		began := time.Now()
		status := sample.RunLoad(t.Context(), p, "shop.test", "down:80", "up:80")

		if took := time.Since(began); status != 0 || took != 5*time.Minute {
			t.Errorf("status %d after %s", status, took)
		}
		if n := p.requests.Load(); n < 29_000 || n > 30_000 {
			t.Errorf("%d requests, want nearly 100 per second", n)
		}
		if n := p.sessions.Load(); n < 500 || n > 501 { // the first visitor may begin another just as the time ends
			t.Errorf("%d sessions, want 10 for each visitor", n)
		}
	})
}

func TestLoadFailsIfNoRequestSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		status := sample.RunLoad(t.Context(), &fakeProxies{}, "shop.test", "down:80")

		if took := time.Since(began); status != 1 || took != 10*time.Second {
			t.Errorf("status %d after %s", status, took)
		}
	})
}

func TestLoadStaysOnItsMachine(t *testing.T) {
	got := sample.LocalAddresses([]string{"203.0.113.9:7780", "127.0.0.1:7781", "127.0.0.1", "localhost:7780"})
	if !slices.Equal(got, []string{"127.0.0.1:7781"}) {
		t.Errorf("got %q", got)
	}
}

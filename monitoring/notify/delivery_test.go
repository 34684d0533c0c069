package notify_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/monitoring/notify"
)

func hang(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

// endless responds with a body that repeats the URL until the client leaves.
func endless(status int) http.HandlerFunc {
	return func(rw http.ResponseWriter, r *http.Request) {
		rw.WriteHeader(status)
		for {
			if _, err := fmt.Fprint(rw, r.URL); err != nil {
				return
			}
		}
	}
}

func TestFaultyReceivers(t *testing.T) {
	const invalid = "the connection ended without a valid HTTP response"
	for name, c := range map[string]struct {
		dial    error
		respond http.HandlerFunc
		want    string
	}{
		"down":         {dial: &net.OpError{Op: "dial", Addr: &net.UnixAddr{Name: canary}, Err: syscall.ECONNREFUSED}, want: "connection refused"},
		"no route":     {dial: &net.OpError{Op: "dial", Addr: &net.UnixAddr{Name: canary}, Err: syscall.EHOSTUNREACH}, want: "cannot connect to the receiver"},
		"unknown host": {dial: &net.DNSError{Name: canary, Err: "no such host"}, want: "cannot resolve the receiver's host name"},
		"slow":         {respond: hang, want: "no response within 10s"},
		"endless 500":  {respond: endless(500), want: "the receiver responded 500 Internal Server Error"},
		"redirect": {want: "the receiver responded 307 Temporary Redirect; redirects are not followed",
			respond: func(rw http.ResponseWriter, r *http.Request) {
				http.Redirect(rw, r, "/elsewhere/"+canary, http.StatusTemporaryRedirect)
			}},
		"huge header": {want: invalid,
			respond: func(rw http.ResponseWriter, _ *http.Request) {
				rw.Header().Set("X-Echo", strings.Repeat(canary, 20_000))
			}},
		"not HTTP": {want: invalid, respond: func(rw http.ResponseWriter, r *http.Request) {
			conn, _, _ := http.NewResponseController(rw).Hijack()
			_, _ = fmt.Fprintf(conn, "%s\r\n\r\n", r.URL)
			_ = conn.Close()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.set(func() { w.dialError, w.respond = c.dial, c.respond })
				w.add(fsm.Notifier{Name: "ops", HeartbeatURLSecret: "beat"})
				w.problems("web")
				w.pass(20 * time.Minute)

				state := w.stateOf("ops")
				if state.Messages.LastError != c.want || state.Heartbeats.LastError != c.want || state.Messages.FailingSince.IsZero() || state.Pending != 1 {
					t.Errorf("%+v", state)
				}
				if attempts, redirected := len(w.received("ops")), len(w.received("elsewhere")); attempts > 10 || redirected > 0 {
					t.Errorf("%d attempts, %d redirects followed", attempts, redirected)
				}

				w.set(func() { w.dialError, w.respond = nil, nil })
				w.pass(6 * time.Minute)
				state = w.stateOf("ops")
				if state.Pending != 0 || state.Messages.LastSuccessAt.IsZero() || !state.Messages.FailingSince.IsZero() || !state.Heartbeats.FailingSince.IsZero() {
					t.Errorf("after the repair: %+v", state)
				}
			})
		})
	}
}

func TestEndlessBodyOfASuccessIsNotRead(t *testing.T) {
	simulate(t, func(w *world) {
		w.set(func() { w.respond = endless(200) })
		w.add(fsm.Notifier{Name: "ops"})
		w.problems("web")
		w.pass(5 * time.Minute)
		w.expect("ops", "firing web")
	})
}

func gaps(requests []request) (seconds []int) {
	for k := 1; k < len(requests); k++ {
		seconds = append(seconds, int((requests[k].at - requests[k-1].at).Seconds()))
	}
	return seconds
}

func TestBackOff(t *testing.T) {
	doubling := []int{5, 10, 20, 40, 80, 160, 300, 300}
	for retryAfter, want := range map[string][]int{
		"":                              doubling,
		"-1":                            doubling,
		"soon":                          doubling,
		"120":                           {120, 120, 120, 120, 120, 160},
		"99999999999999999999":          {900, 900},
		"Fri, 01 Jan 2100 00:00:00 GMT": {900, 900},
	} {
		simulate(t, func(w *world) {
			w.set(func() {
				w.respond = func(rw http.ResponseWriter, _ *http.Request) {
					rw.Header().Set("Retry-After", retryAfter)
					rw.WriteHeader(http.StatusTooManyRequests)
				}
			})
			w.add(fsm.Notifier{Name: "ops"})
			w.problems("web")
			w.pass(35 * time.Minute)

			if got := gaps(w.received("ops")); len(got) < len(want) || !slices.Equal(got[:len(want)], want) {
				t.Errorf("Retry-After %q: waited %v, want %v", retryAfter, got, want)
			}
		})
	}
}

func TestLeaderChangeRepeatsAnUnconfirmedMessageWithItsID(t *testing.T) {
	simulate(t, func(w *world) {
		w.set(func() { w.respond = hang })
		w.add(fsm.Notifier{Name: "ops"})
		w.problems("web")
		w.pass(75 * time.Second)
		w.expect("ops", "firing web")

		w.respondWith(204)
		w.elect()
		w.pass(time.Minute)
		w.elect()
		w.pass(5 * time.Minute)

		w.expect("ops", "firing web", "firing web")
		if m := w.messages("ops"); m[0].Events[0].ID != m[1].Events[0].ID || w.stateOf("ops").Messages.LastError != "" {
			t.Errorf("%+v, %+v", m, w.stateOf("ops"))
		}
	})
}

func TestLeaderThatCannotWriteDoesNotFlood(t *testing.T) {
	simulate(t, func(w *world) {
		w.set(func() { w.respond = func(http.ResponseWriter, *http.Request) { w.wedged.Store(true) } })
		w.add(fsm.Notifier{Name: "ops"})
		w.problems("web")
		w.pass(10 * time.Minute)
		w.wedged.Store(false)
		w.pass(time.Minute)

		w.expect("ops", "firing web")
		if got := w.stateOf("ops").Pending; got != 0 {
			t.Errorf("%d pending", got)
		}
	})
}

func TestDeadReceiverLosesOnlyItsOwnOldestEvents(t *testing.T) {
	simulate(t, func(w *world) {
		w.add(fsm.Notifier{Name: "live"})
		w.add(fsm.Notifier{Name: "dead"})
		w.setSecret("dead", urlOf("old"))
		w.set(func() {
			w.respond = func(rw http.ResponseWriter, r *http.Request) {
				if strings.HasPrefix(r.URL.Path, "/old/") {
					hang(rw, r)
				}
			}
		})
		for _, groups := range [][]string{numbered("a", 200), nil, numbered("b", 200)} {
			w.problems(groups...)
			w.pass(80 * time.Second)
		}

		w.setSecret("dead", urlOf("dead")) // ends the back-off
		w.pass(15 * time.Second)

		for name, want := range map[string]string{"live": "600 events from a0, 0 dropped", "dead": "500 events from a100, 100 dropped"} {
			events, dropped := 0, 0
			for _, m := range w.messages(name) {
				events += len(m.Events)
				dropped += m.Dropped
			}
			if got := fmt.Sprintf("%d events from %s, %d dropped", events, w.messages(name)[0].Events[0].Name, dropped); got != want {
				t.Errorf("%s: %s, want %s", name, got, want)
			}
		}
		for _, r := range w.received("dead") {
			if len(r.body) > 100_000 {
				t.Errorf("a message of %d bytes", len(r.body))
			}
		}
	})
}

func TestMessageThatIsTooLargeIsSplit(t *testing.T) {
	simulate(t, func(w *world) {
		w.set(func() {
			w.respond = func(rw http.ResponseWriter, r *http.Request) {
				if r.ContentLength > 4000 {
					rw.WriteHeader(http.StatusRequestEntityTooLarge)
				}
			}
		})
		w.add(fsm.Notifier{Name: "ops"})
		w.problems(numbered("g", 100)...)
		w.pass(5 * time.Minute)

		if state := w.stateOf("ops"); state.Pending != 0 || state.Messages.LastSuccessAt.IsZero() {
			t.Errorf("%+v", state)
		}
	})
}

func TestNotifierRecreatedDuringARequestGetsItsOwnEvents(t *testing.T) {
	simulate(t, func(w *world) {
		w.set(func() {
			w.respond = func(_ http.ResponseWriter, r *http.Request) { async.Sleep(r.Context(), 8*time.Second) }
		})
		w.add(fsm.Notifier{Name: "ops"})
		w.add(fsm.Notifier{Name: "other"})
		w.problems("web")
		w.pass(75 * time.Second)

		w.Must(fsm.DeleteNotifier{Notifier: "ops"})
		w.add(fsm.Notifier{Name: "ops"})
		w.pass(5 * time.Minute)
		w.expect("ops", "firing web", "firing web")
	})
}

func TestUnusableSecretIsReportedWithoutAnEvent(t *testing.T) {
	simulate(t, func(w *world) {
		w.add(fsm.Notifier{Name: "ops"})
		w.setSecret("ops", "sealed elsewhere")
		w.pass(time.Minute)
		if got := w.stateOf("ops").Messages; got.FailingSince.IsZero() || !strings.Contains(got.LastError, "cannot be decrypted") {
			t.Errorf("%+v", got)
		}

		w.setSecret("ops", urlOf("ops"))
		w.pass(5 * time.Second)
		if got := w.stateOf("ops").Messages; !got.FailingSince.IsZero() || !got.LastSuccessAt.IsZero() {
			t.Errorf("after the repair: %+v", got)
		}
	})
}

func TestHeartbeatKeepsItsPaceAcrossElections(t *testing.T) {
	simulate(t, func(w *world) {
		w.add(fsm.Notifier{Name: "ops", HeartbeatURLSecret: "beat"})
		for range 20 {
			w.pass(25 * time.Second)
			w.elect()
		}

		got := gaps(w.received("beat"))
		if len(got) < 7 || slices.Min(got) < 60 || slices.Max(got) > 62 {
			t.Errorf("intervals: %v", got)
		}
	})
}

func TestHeartbeatStopsWhenTheLeaderCouldNotNotify(t *testing.T) {
	for name, fault := range map[string]func(w *world, on bool){
		"no commits":   func(w *world, on bool) { w.wedged.Store(on) },
		"no diagnosis": func(w *world, on bool) { w.set(func() { w.frozen = on }) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.add(fsm.Notifier{Name: "ops", HeartbeatURLSecret: "beat"})
				w.pass(10 * time.Second)
				fault(w, true)
				w.pass(10 * time.Minute)
				during := len(w.received("beat"))
				fault(w, false)
				w.pass(30 * time.Second)

				if after := len(w.received("beat")); during != 1 || after != 2 {
					t.Errorf("%d heartbeats until the repair, %d after it", during, after)
				}
			})
		})
	}
}

func TestURLs(t *testing.T) {
	c, sender := newCluster(), notify.NewSender("n1", plainSecrets{}, nil)
	for value, valid := range map[string]bool{
		"https://s3cr3t.invalid/a":             true,
		"HTTP://[::1]:8080/s3cr3t":             true,
		"\uFEFF https://s3cr3t.invalid/a \r\n": true,
		"s3cr3t.invalid/a":                     false,
		`"https://s3cr3t.invalid/a"`:           false,
		"URL=https://s3cr3t.invalid/a":         false,
		"https:///s3cr3t":                      false,
		"https://s3cr3t.invalid:port":          false,
		"https://s3cr3t.invalid/%zz":           false,
		"https://s3cr3t.invalid/a # ops":       false,
		"https://s3cr3t.invalid\nhttps://b":    false,
		"ftp://s3cr3t.invalid":                 false,
	} {
		c.setSecret("hook", value)
		err := sender.CheckURL(t.Context(), c.State(), "hook")
		if (err == nil) != valid || strings.Contains(fmt.Sprint(err), canary) {
			t.Errorf("%q: %v", value, err)
		}
	}
}

func TestTLSErrorsNameNoHost(t *testing.T) {
	untrusted, plain := httptest.NewTLSServer(nil), httptest.NewServer(nil)
	defer untrusted.Close()
	defer plain.Close()
	c := newCluster()
	c.setSecret("hook", untrusted.URL)
	c.setSecret("beat", strings.Replace(plain.URL, "http:", "https:", 1))

	got := notify.NewSender("n1", plainSecrets{}, nil).Test(t.Context(), c.State(), &fsm.Notifier{URLSecret: "hook", HeartbeatURLSecret: "beat"})
	if got.Error != "the receiver's TLS certificate is expired, untrusted or for another host" ||
		got.HeartbeatError != "the URL begins with https://, but the receiver does not use TLS" {
		t.Errorf("%+v", got)
	}
}

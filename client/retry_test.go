package client_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// transport answers requests without a network, in the time of a synctest bubble.
type transport func(*http.Request) (*http.Response, error)

// RoundTrip implements http.RoundTripper.
func (f transport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func answer(status int, body string) *http.Response {
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body)), Request: &http.Request{}}
}

// waitInVain answers as a node that waits for a leader: after some time, unless
// the client goes before.
func waitInVain(r *http.Request, wait time.Duration) (*http.Response, error) {
	ctx, cancel := context.WithTimeout(r.Context(), wait)
	defer cancel()
	<-ctx.Done()
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return answer(503, leaderless), nil
}

const leaderless = `{"code":"no_leader","title":"No leader","detail":"had no leader for 5s","retryAfterMs":1000}`

// The requests of a browser get past a frozen node, and none of them is sent twice.
func TestRoundTripLeavesFrozenNode(t *testing.T) {
	var asked string
	c := over(t, []string{"a", "b"}, func(r *http.Request) (*http.Response, error) {
		if asked += r.URL.Hostname(); r.URL.Hostname() == "a" {
			return nil, context.Canceled // the browser has given up
		}
		return answer(200, `{}`), nil
	})
	for range 3 {
		if res, err := c.RoundTrip(httptest.NewRequestWithContext(t.Context(), "POST", "/v1/groups/web/scale", nil)); err == nil {
			_ = res.Body.Close()
		}
	}
	if asked != "abb" {
		t.Errorf("the requests went to %q, want abb", asked)
	}
}

// A cluster without a leader is told in the words of its nodes, as soon as one of
// them has waited for a leader in vain.
func TestNoLeaderIsToldSoon(t *testing.T) {
	for name, endpoints := range map[string][]string{"one endpoint": {"a"}, "three endpoints": {"a", "b", "c"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begun := time.Now()
				c := over(t, endpoints, func(r *http.Request) (*http.Response, error) {
					if r.URL.Path == "/readyz" {
						return answer(503, `{}`), nil
					}
					return waitInVain(r, 5*time.Second)
				})
				_, err := c.ScaleGroup(t.Context(), "web", client.ScaleRequest{Desired: 2})
				if took := time.Since(begun); client.CodeOf(err) != fsm.NoLeader || took > 8*time.Second {
					t.Errorf("%v after %s", err, took)
				}
			})
		})
	}
}

// A caller who has said how long a call may take waits for a leader as long.
func TestLeaderIsAwaitedAsLongAsAsked(t *testing.T) {
	for name, c := range map[string]struct {
		timeout, deadline, election time.Duration
		want                        fsm.Kind
	}{
		"timeout":          {timeout: 30 * time.Second, election: 20 * time.Second},
		"deadline":         {deadline: 14 * time.Second, election: 11 * time.Second},
		"timeout too soon": {timeout: 30 * time.Second, election: time.Hour, want: fsm.NoLeader},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begun := time.Now()
				cl, err := client.New(client.Config{Endpoints: []string{"a", "b"}, Timeout: c.timeout, HTTP: &http.Client{
					Transport: transport(func(r *http.Request) (*http.Response, error) {
						switch leads := time.Since(begun) >= c.election; {
						case leads:
							return answer(200, `{"name":"web","desired":2}`), nil
						case r.URL.Path == "/readyz":
							return answer(503, `{}`), nil
						}
						return waitInVain(r, 5*time.Second)
					}),
				}})
				must(t, err)
				ctx, cancel := t.Context(), func() {}
				if c.deadline > 0 {
					ctx, cancel = context.WithTimeout(ctx, c.deadline)
				}
				defer cancel()
				_, err = cl.ScaleGroup(ctx, "web", client.ScaleRequest{Desired: 2})
				took := time.Since(begun)
				if client.CodeOf(err) != c.want || took < min(c.election, c.timeout+c.deadline) || took > c.election+2*time.Second {
					t.Errorf("%v after %s", err, took)
				}
			})
		})
	}
}

// A write goes on at the node that still has a leader.
func TestWriteFindsTheMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := over(t, []string{"cut-off", "cut-off-too", "majority"}, func(r *http.Request) (*http.Response, error) {
			if r.URL.Host == "majority" {
				return answer(200, `{"name":"web","desired":2}`), nil
			}
			return waitInVain(r, 5*time.Second)
		})
		if g, err := c.ScaleGroup(t.Context(), "web", client.ScaleRequest{Desired: 2}); err != nil || g.Desired != 2 {
			t.Errorf("%+v, %v", g, err)
		}
	})
}

// The deadline of the call does not hide what a node has answered before. A write
// that may have been applied is never told as one that was not.
func TestLastAnswerOutlivesTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		c := over(t, []string{"a"}, func(r *http.Request) (*http.Response, error) {
			if asked++; asked%2 == 1 {
				return answer(503, leaderless), nil
			}
			return waitInVain(r, time.Hour)
		})
		_, err := c.GetGroup(t.Context(), "web")
		if client.CodeOf(err) != fsm.NoLeader {
			t.Errorf("read: %v", err)
		}
		_, err = c.ScaleGroup(t.Context(), "web", client.ScaleRequest{Desired: 2})
		var p *client.Problem
		if !errors.As(err, &p) || p.Code != fsm.UnknownOutcome || !strings.Contains(p.Detail, "had no leader for 5s; another attempt") {
			t.Errorf("write: %v", err)
		}
	})
}

// An endpoint that is down does not hide a node's response, whether the attempts or the time run out first.
func TestResponseOutlivesADeadEndpoint(t *testing.T) {
	const silentShard = `{"code":"unavailable","detail":"has shards whose leader does not respond","requestId":"r1"}`

	for _, endpoints := range [][]string{{"live", "dead"}, {"dead", "live"}, {"live", "dead", "live-too"}} {
		for _, delay := range []time.Duration{0, 4 * time.Second} {
			synctest.Test(t, func(t *testing.T) {
				c := over(t, endpoints, func(r *http.Request) (*http.Response, error) {
					if r.URL.Host == "dead" {
						return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
					}
					if _, err := waitInVain(r, delay); err != nil {
						return nil, err
					}
					return answer(503, silentShard), nil
				})

				_, err := c.PlanReshard(t.Context(), "solo", client.ReshardRequest{Shards: 1})
				if client.CodeOf(err) != fsm.Unavailable {
					t.Errorf("dry run at %v, delay %s: %v", endpoints, delay, err)
				}

				want := fsm.Unavailable
				if delay > 0 {
					want = fsm.UnknownOutcome // the time ran out during an attempt
				}
				_, err = c.ReshardKeyspace(t.Context(), "solo", 64)
				if client.CodeOf(err) != want || !strings.Contains(err.Error(), "leader does not respond") {
					t.Errorf("write at %v, delay %s: %v", endpoints, delay, err)
				}
			})
		}
	}
}

// A timeout says nothing about the cluster's leader: the node may be waiting for a shard.
func TestTimeoutDoesNotBlameTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := over(t, []string{"a"}, func(r *http.Request) (*http.Response, error) { return waitInVain(r, time.Hour) })

		_, err := c.ReshardKeyspace(t.Context(), "solo", 64)
		if p, is := errors.AsType[*client.Problem](err); !is || p.Code != client.CodeTimeout || strings.Contains(p.Hint, "leader") {
			t.Errorf("got %#v", err)
		}
	})
}

func over(t *testing.T, endpoints []string, f transport) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Endpoints: endpoints, HTTP: &http.Client{Transport: f}})
	must(t, err)
	return c
}

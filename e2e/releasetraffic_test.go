//go:build linux

package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// page is a response of a proxy.
type page struct {
	Cookie   string // the session's, if one was set
	Instance string // that of the sample which responded
	body     string
}

// browse sends one request for a host through the node's proxy.
func (n *node) browse(host, cookie string) (p page, err error) {
	ctx, cancel := n.ctx(settleDeadline)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.traffic()+"/whoami", nil)
	if err != nil {
		return p, err
	}
	req.Host = host
	req.Close = true // on a new connection, net/http never repeats a request
	if cookie != "" {
		req.AddCookie(&http.Cookie{Name: "paceline", Value: cookie})
	}

	resp, err := n.http.Do(req)
	if err != nil {
		return p, err
	}
	body, err := readAll(resp.Body, nil)
	if err != nil || resp.StatusCode != http.StatusOK {
		return p, fmt.Errorf("%s: %s: %s: %v", host, resp.Status, body, err)
	}

	_ = json.Unmarshal(body, &p) // only the sample names its instance
	p.body = string(body)
	for _, c := range resp.Cookies() {
		p.Cookie = c.Value
	}
	return p, nil
}

// upgradeTraffic is clients behind a load balancer, which takes a node out of rotation before it
// is stopped. Requests to the proxies are sent once; those to the API as the Go client sends them.
type upgradeTraffic struct {
	f    *releaseFleet
	stop context.CancelFunc
	done sync.WaitGroup

	rotation sync.RWMutex // held for reading during a request
	out      *node

	requests, failed atomic.Int64
	repeated         atomic.Int64 // writes of keys whose first outcome was unknown
	mu               sync.Mutex
	acknowledged     map[string]string // bodies by path
}

const (
	// trafficPause is each client's time between two requests.
	trafficPause = 50 * time.Millisecond
	// maxRepeated is one write of unknown outcome for each time that a node stops or returns.
	maxRepeated = 6
)

func (f *releaseFleet) startTraffic(inv *inventory) *upgradeTraffic {
	ctx, stop := context.WithCancel(f.t.Context())
	u := &upgradeTraffic{f: f, stop: stop, acknowledged: map[string]string{}}
	f.t.Cleanup(u.done.Wait)

	u.client(ctx, func(n *node, k int) error {
		was := inv.Cookies[k/len(f.nodes)%len(inv.Cookies)]
		is, err := n.browse("web", was.Cookie)
		if err == nil && is.Instance != was.Instance {
			err = fmt.Errorf("a session moved from %s to %s", was.Instance, is.Instance)
		}
		return err
	})
	u.client(ctx, func(n *node, _ int) error {
		_, err := n.browse("churn", "")
		return err
	})
	if f.hasSite() {
		u.client(ctx, func(n *node, _ int) error {
			is, err := n.browse("site", "")
			if err == nil && is.body != sitePage {
				err = fmt.Errorf("the site returns %q", is.body)
			}
			return err
		})
	} else {
		f.t.Logf("there is no %s, so only the sample gets requests", python)
	}

	u.client(ctx, func(n *node, k int) error {
		return u.write(n, fmt.Sprintf("/v1/groups/carts/sessions/during-%d/data", k), k)
	})
	u.client(ctx, func(n *node, k int) error {
		return u.write(n, fmt.Sprintf("/v1/keyspaces/%s/keys/during-%d", keptKeyspaces[k%len(keptKeyspaces)], k), k)
	})
	if f.hasDurableKeys() {
		u.client(ctx, countInTurn)
		u.client(ctx, repeatTurns)
		u.client(ctx, writeAndRead)
	}
	return u
}

// client sends requests to the nodes in turn until the traffic stops.
func (u *upgradeTraffic) client(ctx context.Context, send func(n *node, k int) error) {
	const maxReports = 5
	u.done.Go(func() {
		tick := time.NewTicker(trafficPause)
		defer tick.Stop()

		for k := 0; ctx.Err() == nil; k++ {
			u.rotation.RLock()
			nodes := u.f.others(u.out)
			n := nodes[k%len(nodes)]
			err := send(n, k)
			u.rotation.RUnlock()

			u.requests.Add(1)
			if err != nil && u.f.t.Context().Err() == nil && u.failed.Add(1) <= maxReports {
				u.f.t.Errorf("%s: request at %s: %v", time.Now().Format(time.StampMilli), n.name, err)
			}
			<-tick.C
		}
	})
}

func (u *upgradeTraffic) write(n *node, path string, k int) error {
	body := fmt.Sprint(k)
	_, err := n.call(http.MethodPut, path, body)
	if client.CodeOf(err) == fsm.UnknownOutcome && strings.HasPrefix(path, "/v1/keyspaces/") {
		// A shard's leader waits only briefly for the writes under way before it hands over. The Go
		// client leaves it to the application to repeat them; nobody else writes this key.
		u.repeated.Add(1)
		u.f.t.Logf("%s at %s is repeated: %v", path, n.name, err)
		_, err = n.call(http.MethodPut, path, body)
	}
	if err != nil {
		return err
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	u.acknowledged[path] = body
	return nil
}

// without takes a node out of rotation, once the requests under way have ended; nil for none.
func (u *upgradeTraffic) without(n *node) {
	u.rotation.Lock()
	defer u.rotation.Unlock()
	u.out = n
}

// flows waits for a number of further requests.
func (u *upgradeTraffic) flows() {
	u.f.t.Helper()
	want := u.requests.Load() + 30
	eventually(u.f.t, settleDeadline, "more requests", func() error {
		if have := u.requests.Load(); have < want {
			return fmt.Errorf("%d of %d", have, want)
		}
		return nil
	})
}

// finish stops the clients, and reads every acknowledged write.
func (u *upgradeTraffic) finish() {
	t := u.f.t
	t.Helper()
	u.stop()
	u.done.Wait()
	u.f.whole()
	u.f.keyspacesSettled()

	var lost []string
	k := 0
	for path, want := range u.acknowledged {
		k++
		answer, err := u.f.nodes[k%len(u.f.nodes)].call(http.MethodGet, path, "")
		if err != nil || string(answer.Body) != want {
			lost = append(lost, fmt.Sprintf("%s: %v", path, err))
		}
	}

	t.Logf("%d of %d requests failed; %d of %d acknowledged writes were lost", u.failed.Load(), u.requests.Load(), len(lost), k)
	t.Logf("%d writes of keys had an unknown outcome, and were repeated", u.repeated.Load())
	if u.repeated.Load() > maxRepeated {
		t.Errorf("want at most %d", maxRepeated)
	}
	if u.failed.Load() > 0 || len(lost) > 0 || k == 0 {
		slices.Sort(lost)
		t.Errorf("want no failure and no loss; lost: %q", lost[:min(len(lost), 5)])
	}
}

//go:build linux

package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// storm is a cluster whose only route leads to a group with listeners, which responds to a post with the number of its turn.
type storm struct {
	*fleet
	client *http.Client
	// connected counts the listeners that have come back.
	connected atomic.Int64
}

// reconnectStorm breaks the connections of 300 listeners of one key at once, while a client posts every second. It
// then calls meanwhile, and waits for their return. The key's turns are the clock: 1,200 of them take two minutes.
func reconnectStorm(f *fleet, meanwhile func()) {
	const listeners, maxTurns = 300, 1200
	t := f.t
	s := &storm{fleet: f, client: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}

	var clients, posts sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	calm, breakAll := context.WithCancel(ctx)
	defer breakAll()

	for n := range listeners {
		url := "http://" + s.nodes[n%len(s.nodes)].traffic() + "/rooms/lobby"
		first, err := dialSocket(calm, s.client, url, nil)
		must(t, err)
		clients.Go(func() {
			first.discardFrames()
			s.reconnect(ctx, url, rand.New(rand.NewPCG(1, uint64(n))))
		})
	}
	before := s.countTurns()

	breakAll()
	var observer sync.WaitGroup
	defer observer.Wait()
	observer.Go(meanwhile)

	began := time.Now()
	var sent int64
	var succeeded atomic.Int64
	for ; s.connected.Load() < listeners && sent < 300; sent++ {
		posts.Go(func() {
			if _, err := s.post(ctx); err == nil {
				succeeded.Add(1)
			}
		})
		async.Sleep(ctx, time.Second)
	}
	back, took := s.connected.Load(), time.Since(began).Round(time.Second)
	posts.Wait()

	report := fmt.Sprintf("%d of %d listeners are back after %s, and %d of %d posts have succeeded", back, listeners, took, succeeded.Load(), sent)
	if back < listeners || 10*succeeded.Load() < 9*sent {
		t.Fatal(report)
	}
	t.Log(report)
	if turns := s.countTurns() - before; turns > maxTurns {
		t.Errorf("their return has taken %d turns, want at most %d", turns, maxTurns)
	}
}

// reconnect listens until ctx ends. It pauses for up to 5 s before each opening, and gives that 5 s.
func (s *storm) reconnect(ctx context.Context, url string, random *rand.Rand) {
	const patience = 5 * time.Second
	for async.Sleep(ctx, time.Duration(random.Int64N(int64(patience)))) {
		attempt, leave := context.WithCancel(ctx)
		timeout := time.AfterFunc(patience, leave)
		l, err := dialSocket(attempt, s.client, url, nil)
		if timeout.Stop() && err == nil {
			s.connected.Add(1)
			l.discardFrames()
			s.connected.Add(-1)
		}
		leave()
	}
}

// discardFrames reads until the connection ends.
func (l *listenerClient) discardFrames() {
	for {
		if _, err := l.read(); err != nil {
			return
		}
	}
}

// post returns the number of its turn. Its client waits for 10 s.
func (s *storm) post(ctx context.Context) (turn int, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.nodes[0].traffic()+"/rooms/lobby", strings.NewReader("hello"))
	if err != nil {
		return 0, err
	}

	resp, err := s.client.Do(req)
	if err != nil {
		return 0, err
	}
	body, err := readAll(resp.Body, nil)
	if err != nil || resp.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("%s: %s, %v", resp.Status, body, err)
	}
	err = json.Unmarshal(body, &turn)
	return turn, err
}

func (s *storm) countTurns() (turns int) {
	s.t.Helper()
	eventually(s.t, 2*settleDeadline, "a post", func() (err error) {
		turns, err = s.post(s.t.Context())
		return err
	})
	return turns
}

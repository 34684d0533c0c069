//go:build linux

package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// audience is the clients of testdata/ledgerchat. Each stays with one node and one room, and reconnects after a random pause.
// The last fifth have event streams. The others have WebSockets, and post.
type audience struct {
	t       *testing.T
	stop    func()
	members []*audienceMember

	isSilent atomic.Bool
	// faulty is the node whose connections may fail, or nil.
	faulty atomic.Pointer[node]

	// mu also guards the members.
	mu sync.Mutex
	// seen has the events that any member of a room has got.
	seen map[string]map[roomEvent]bool
	// posts has each post that was sent, and round counts the calls of awaitResponses.
	posts map[audiencePost]postOrigin
	round int
	// slowest is the longest that a post has taken between two healthy nodes.
	slowest time.Duration
	// failures has the failed openings and closed connections, and unexpected those at healthy nodes.
	failures, unexpected []error
}

// audiencePost is a post by its listener's ID and its text.
type audiencePost struct{ listener, text string }

type postOrigin struct {
	node  *node
	at    time.Time
	round int
}

type audienceMember struct {
	node *node
	room string
	dial listenerDialer

	// view is nil without a connection. sent counts that connection's posts, and echoed those that have come back.
	view         *roomView
	sent, echoed int
	// round is that of the newest post that it has got.
	round int
}

func startAudience(t *testing.T, nodes []*node, size, rooms int) *audience {
	a := &audience{t: t, seen: map[string]map[roomEvent]bool{}, posts: map[audiencePost]postOrigin{}}
	for k := range size {
		m := &audienceMember{node: nodes[k%len(nodes)], room: fmt.Sprint("room-", k%rooms), dial: dialSocket}
		if k >= size*4/5 {
			m.dial = dialEvents
		}
		a.members = append(a.members, m)
		a.seen[m.room] = map[roomEvent]bool{}
	}

	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	a.stop = func() {
		cancel()
		clients.Wait()
	}
	t.Cleanup(a.stop)

	for k, m := range a.members {
		clients.Go(func() {
			for try := 1; async.Sleep(ctx, rand.N(time.Second)); try++ {
				err := a.attend(ctx, m, fmt.Sprint(k, ".", try))
				if ctx.Err() == nil {
					a.noteFailure(m, err)
				}
			}
		})
	}
	return a
}

// attend opens one connection, and returns why it has ended.
func (a *audience) attend(ctx context.Context, m *audienceMember, name string) error {
	var poster sync.WaitGroup
	defer poster.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	giveUp := time.AfterFunc(settleDeadline, cancel)
	defer giveUp.Stop()
	l, err := m.dial(ctx, &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, "http://"+m.node.traffic()+"/rooms/"+m.room+"?"+name, nil)
	if err != nil {
		return err
	}
	defer l.hangUp()

	for isFirst := true; ; isFirst = false {
		frame, err := l.read()
		if err != nil {
			return err
		}
		if err := a.take(m, frame); err != nil {
			a.t.Errorf("connection %s at %s in %s: %v", name, m.node.name, m.room, err)
			return err
		}

		if isFirst {
			giveUp.Stop()
			poster.Go(func() { a.keepPosting(ctx, m, l) })
		}
	}
}

// take checks and notes a frame.
func (a *audience) take(m *audienceMember, frame []byte) error {
	var got roomView
	if err := json.Unmarshal(frame, &got); err != nil {
		return err
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.seen[m.room][got.roomEvent] = true
	if m.view == nil {
		m.view, m.sent, m.echoed = &got, 0, 0
		return nil
	}

	origin, isPost := a.posts[audiencePost{got.Listener, got.Text}]
	m.round = max(m.round, origin.round)
	if faulty := a.faulty.Load(); isPost && origin.node != faulty && m.node != faulty {
		a.slowest = max(a.slowest, time.Since(origin.at))
	}
	if got.Kind == "frame" && got.Listener == m.view.Listener {
		m.echoed++
	}
	return m.view.apply(got.roomEvent)
}

// keepPosting sends two posts at a time, so that the second waits behind the first.
func (a *audience) keepPosting(ctx context.Context, m *audienceMember, l *listenerClient) {
	for l.socket != nil && async.Sleep(ctx, rand.N(6*time.Second)) {
		for range 2 {
			if text, ok := a.nextPost(m); ok {
				_ = l.send(text) // its reader reports the connection's end
			}
		}
	}
}

func (a *audience) nextPost(m *audienceMember) (text string, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.isSilent.Load() {
		return "", false
	}

	m.sent++
	text = fmt.Sprint(m.sent)
	a.posts[audiencePost{m.view.Listener, text}] = postOrigin{m.node, time.Now(), a.round}
	return text, true
}

func (a *audience) noteFailure(m *audienceMember, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	m.view = nil

	err = fmt.Errorf("%s at %s in %s: %w", time.Now().Format("15:04:05.000"), m.node.name, m.room, err)
	a.failures = append(a.failures, err)
	if m.node != a.faulty.Load() {
		a.unexpected = append(a.unexpected, err)
	}
}

func (a *audience) takeFailures() (failures []error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	failures, a.failures = a.failures, nil
	return failures
}

func (a *audience) takeUnexpected() (failures []error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	failures, a.unexpected = a.unexpected, nil
	return failures
}

func (a *audience) takeSlowest() (slowest time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	slowest, a.slowest = a.slowest, 0
	return slowest.Round(time.Millisecond)
}

// awaitAll waits until a check passes for all members at once.
func (a *audience) awaitAll(what string, check func(k int, m *audienceMember) error) {
	a.t.Helper()
	eventually(a.t, 3*settleDeadline, what, func() error {
		a.mu.Lock()
		defer a.mu.Unlock()
		for k, m := range a.members {
			if err := check(k, m); err != nil {
				return fmt.Errorf("member %d at %s in %s: %w; the last failures: %v", k, m.node.name, m.room, err, a.failures[max(0, len(a.failures)-3):])
			}
		}
		return nil
	})
}

// awaitResponses waits until each chosen member is connected, and has got a post that is sent after this call.
func (a *audience) awaitResponses(isChosen func(member int) bool) {
	a.t.Helper()
	a.mu.Lock()
	a.round++
	a.mu.Unlock()

	a.awaitAll("new posts", func(k int, m *audienceMember) error {
		if isChosen(k) && (m.view == nil || m.round < a.round) {
			return errors.New("it has got none")
		}
		return nil
	})
}

// fallSilent ends the posting, and waits until each connection has got its own posts back.
func (a *audience) fallSilent() {
	a.t.Helper()
	a.isSilent.Store(true)
	a.awaitAll("the last posts", func(_ int, m *audienceMember) error {
		if m.echoed != m.sent {
			return fmt.Errorf("it has got %d of its %d posts", m.echoed, m.sent)
		}
		return nil
	})
}

// awaitPresence waits until exactly the members at other nodes than absent are connected, and each lists those of its room.
func (a *audience) awaitPresence(absent *node) {
	a.t.Helper()
	a.awaitAll("the right lists of who is present", func(_ int, m *audienceMember) error {
		if isConnected := m.view != nil; isConnected == (m.node == absent) {
			return fmt.Errorf("it is connected: %t", isConnected)
		}
		if want := a.connectedTo(m.room); m.view != nil && !maps.Equal(m.view.Present, want) {
			return fmt.Errorf("it lists %v, want %v", m.view.Present, want)
		}
		return nil
	})
}

// connectedTo returns the names of a room's connections by their listeners' IDs. Its caller holds the lock.
func (a *audience) connectedTo(room string) map[string]string {
	names := map[string]string{}
	for _, m := range a.members {
		if m.room == room && m.view != nil {
			names[m.view.Listener] = m.view.Name
		}
	}
	return names
}

// audit checks who is present, lets all leave, and compares what they have seen with what is stored.
func (a *audience) audit(f *fleet) {
	a.t.Helper()
	a.fallSilent()
	a.awaitPresence(nil)
	a.stop()
	if failures := a.takeUnexpected(); len(failures) > 0 {
		a.t.Errorf("%d connections failed at healthy nodes, first: %v", len(failures), failures[0])
	}

	var rooms map[string][]roomEvent
	eventually(a.t, settleDeadline, "correct logs", func() (err error) {
		rooms, err = readRooms(f)
		for room, seen := range a.seen {
			err = errors.Join(err, checkRoomLog(rooms[room]), checkSeenEvents(rooms[room], seen))
		}
		return err
	})

	counts := map[string]int{}
	for _, log := range rooms {
		for _, e := range log {
			counts[e.Kind]++
			if e.Kind == "close" {
				counts["close: "+e.Text]++
			}
		}
	}
	a.t.Logf("the rooms have stored these turns: %v", counts)
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/coder/websocket"
)

// audience is the clients of a chat. All connect before the first post.
type audience struct {
	client *http.Client
	// origins has the scheme and the address of each proxy that they use.
	origins []string
	rooms   []*roomLedger
}

// listener is one client. It notes each frame that it gets.
type listener struct {
	conn *websocket.Conn

	mu       sync.Mutex
	arrivals []arrival
	err      error // why it has stopped reading
}

// gather connects so many listeners to each room. Those of a room are spread over the proxies.
func (s *chatStack) gather(ctx context.Context, fronts []*paceConn, names []string, each int) (*audience, error) {
	transport := &http.Transport{}
	if s.certs != nil {
		transport.TLSClientConfig = s.certs.clientConfig(s.certs.hosts[0])
	}
	a := &audience{client: &http.Client{Transport: transport}}
	for _, front := range fronts {
		a.origins = append(a.origins, front.base)
	}
	for _, name := range names {
		a.rooms = append(a.rooms, &roomLedger{name: name, listeners: make([]*listener, each)})
	}

	err := spread(openingClients, len(names)*each, func(_, i int) error {
		room, n := a.rooms[i%len(names)], i/len(names)
		conn, _, err := a.open(ctx, n, room.name)
		if err != nil {
			return fmt.Errorf("open listener %d: %w", i+1, err)
		}

		room.listeners[n] = &listener{conn: conn}
		go room.listeners[n].read()
		return nil
	})
	if err != nil {
		a.close()
		return nil, err
	}
	return a, nil
}

// open connects as a browser does, and returns the room's count from the first frame.
func (a *audience) open(ctx context.Context, client int, room string) (conn *websocket.Conn, count int, err error) {
	ctx, cancel := context.WithTimeout(ctx, writeDeadline)
	defer cancel()

	origin := a.origins[client%len(a.origins)]
	header := http.Header{
		"Origin": {origin}, "User-Agent": {browserAgent}, "Pragma": {"no-cache"}, "Cache-Control": {"no-cache"},
		"Accept-Encoding": {"gzip, deflate, br, zstd"}, "Accept-Language": {"en-US,en;q=0.9"},
	}
	conn, _, err = websocket.Dial(ctx, origin+"/rooms/"+room, &websocket.DialOptions{HTTPClient: a.client, HTTPHeader: header})
	if err != nil {
		return nil, 0, err
	}

	_, first, err := conn.Read(ctx)
	if err == nil {
		count, _, err = cutNumber(first)
	}
	if err != nil {
		_ = conn.CloseNow()
		return nil, 0, err
	}
	return conn, count, nil
}

// read notes frames until the connection ends. It also responds to pings.
func (l *listener) read() {
	for isOpen := true; isOpen; {
		var got arrival
		_, frame, err := l.conn.Read(context.Background())
		if err == nil {
			got, err = parseArrival(frame, time.Now())
		}

		l.mu.Lock()
		l.err = err
		if err == nil {
			l.arrivals = append(l.arrivals, got)
		}
		l.mu.Unlock()
		isOpen = err == nil
	}
}

// heard returns what has arrived so far, and why the connection has ended, if it has.
func (l *listener) heard() ([]arrival, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.arrivals, l.err
}

// post sends a room's next post. Its listeners take turns to send.
func (r *roomLedger) post(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, writeDeadline)
	defer cancel()

	post := len(r.sent)
	text := fmt.Appendf(nil, "%-*s", valueBytes, strconv.Itoa(post))
	r.sent = append(r.sent, time.Now())
	if err := r.sender(post).conn.Write(ctx, websocket.MessageText, text); err != nil {
		_, why := r.sender(post).heard()
		return fmt.Errorf("post %d in %s: %w", post, r.name, errors.Join(err, why))
	}
	return nil
}

func (r *roomLedger) sender(post int) *listener { return r.listeners[post%len(r.listeners)] }

// awaitPosts waits until each listener has got all posts, or the ledger has found a fault.
func (a *audience) awaitPosts(ctx context.Context) error {
	for _, room := range a.rooms {
		var verdict error
		err := await(ctx, "the posts", func() error {
			if verdict = room.check(); errors.Is(verdict, errBehind) {
				return verdict
			}
			return nil
		})
		if err != nil || verdict != nil {
			return fmt.Errorf("the ledger of %s: %w", room.name, cmp.Or(err, verdict))
		}
	}
	return nil
}

// verify checks what each listener has got, and that each room has stored as many posts as were sent.
func (a *audience) verify(ctx context.Context) error {
	if err := a.awaitPosts(ctx); err != nil {
		return err
	}

	return spread(openingClients, len(a.rooms), func(client, i int) error {
		room := a.rooms[i]
		conn, stored, err := a.open(ctx, client, room.name)
		if err != nil {
			return fmt.Errorf("read %s: %w", room.name, err)
		}
		_ = conn.CloseNow()

		if stored != len(room.sent) {
			return fmt.Errorf("the ledger of %s: %d posts were delivered, but %d are stored", room.name, len(room.sent), stored)
		}
		return nil
	})
}

func (a *audience) close() {
	for _, room := range a.rooms {
		for _, l := range room.listeners {
			if l != nil {
				_ = l.conn.CloseNow()
			}
		}
	}
}

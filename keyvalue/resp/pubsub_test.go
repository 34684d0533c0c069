package resp_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/keyvalue/resp"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// serveAt starts a process of another node, and returns its port.
func (p *ports) serveAt(t *testing.T, name string) (port pipes, stop func()) {
	node := p.world.Start(name, &storetest.Disk{})
	broker := resp.NewBroker(name, node, nil)
	server := resp.New(resp.Config{
		Node: name, Cluster: node, Store: node.Store, Commands: resp.NewCommands(), Broker: broker, Logger: slog.New(slog.DiscardHandler),
	})

	port = pipes{make(chan net.Conn), make(chan struct{})}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- server.Serve(ctx, port) }()
	return port, func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		broker.Close()
	}
}

// subscribe returns a new connection that listens to a channel.
func (p *ports) subscribe(t *testing.T, name string, port pipes, channel string) *peer {
	t.Helper()
	s := newPeer(p.dial(name, port))
	s.do(t, "AUTH "+token+" | SUBSCRIBE "+channel, "+OK", "*3 $9 subscribe …")
	return s
}

func (p *ports) expectMetric(t *testing.T, name string, want float64) {
	t.Helper()
	synctest.Wait()
	families, err := p.metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "paceline_redis_"+name {
			m := f.GetMetric()[0]
			if got := m.GetCounter().GetValue() + m.GetGauge().GetValue(); got != want {
				t.Errorf("%s is %v, want %v", name, got, want)
			}
			return
		}
	}
	t.Errorf("there is no metric %s", name)
}

func received(payload string) string {
	return fmt.Sprintf("*3 $7 message … $%d %s", len(payload), payload)
}

func TestPublishAcrossNodes(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		n2, stop := p.serveAt(t, "n2")
		subscribers := []*peer{p.subscribe(t, "a", p.plain, "c"), p.subscribe(t, "b", p.cluster, "c"), p.subscribe(t, "c", n2, "c")}
		publisher := newPeer(p.dial("d", n2))

		publisher.do(t, "PUBSUB NUMSUB c | PUBSUB CHANNELS", "*2 $1 c :3", "*1 $1 c")
		publisher.send(t, repeated("PUBLISH c #", 100))
		for n := range 100 {
			publisher.expect(t, ":3")
			for _, s := range subscribers {
				s.expect(t, received(fmt.Sprint(n)))
			}
		}

		// The next process of the node counts its batches from the start.
		stop()
		p.world.Kill("n2")
		n2, stop = p.serveAt(t, "n2")
		defer stop()
		large := strings.Repeat("x", store.MaxValue)
		newPeer(p.dial("e", n2)).do(t, "PUBLISH c "+large, ":2")
		if got, err := subscribers[0].receive(); !strings.HasSuffix(got, " $1048576 "+large) {
			t.Errorf("%.100s (%v)", got, err)
		}
	})
}

func TestChannelsBelongToAKeyspace(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.assign("cache", 1)
		reader, other := newPeer(p.dial("a", p.cluster)), newPeer(p.dial("b", p.cluster))
		reader.do(t, "SUBSCRIBE c | AUTH cache a-token-that-reads | SUBSCRIBE c | PUBSUB CHANNELS", "-NOAUTH …", "+OK", "-NOPERM …", "-NOPERM …")
		reader.do(t, "HELLO 3 AUTH default a-token-that-reads | PUBLISH c x | PSUBSCRIBE *", "%7 …", "-NOPERM …", ">3 $10 psubscribe …")
		reader.do(t, "SELECT 1", "-ERR channels belong to a database…")

		other.do(t, "AUTH "+token+" | SELECT 1 | PUBLISH c secret | PUBSUB NUMPAT", "+OK", "+OK", ":0", ":0")
		other.do(t, "SELECT 0 | PUBLISH c public", "+OK", ":1")
		reader.expect(t, ">4 $8 pmessage $1 * $1 c $6 public")
	})
}

func TestSubscribersLoseTheirRights(t *testing.T) {
	for name, lose := range map[string]func(t *testing.T, p *ports, s *peer){
		"revoked":          func(_ *testing.T, p *ports, _ *peer) { p.revoked.Store(true) },
		"cannot tell":      func(*testing.T, *ports, *peer) { leaderless.Store(true) },
		"wrong token":      func(t *testing.T, _ *ports, s *peer) { s.send(t, "AUTH wrong") },
		"another keyspace": func(t *testing.T, _ *ports, s *peer) { s.send(t, "AUTH carts "+token+" | SUBSCRIBE d") },
	} {
		t.Run(name, func(t *testing.T) {
			defer leaderless.Store(false)
			inCluster(t, func(t *testing.T, p *ports) {
				s, publisher := newPeer(p.dial("a", p.cluster)), newPeer(p.dial("b", p.plain))
				s.do(t, "HELLO 3 AUTH default "+token+" | SUBSCRIBE c", "%7 …", ">3 …")
				sleep(time.Minute)
				publisher.do(t, "PUBLISH c unread", ":1") // so the socket is blocked

				lose(t, p, s)
				sleep(11 * time.Second)
				publisher.do(t, "PUBLISH c secret | PUBLISH d secret", ":0", ":0")
				s.expectClosed(t)
				p.expectMetric(t, "subscriptions", 0)
			})
		})
	}
}

func TestAFrozenNodeDoesNotStallPublishers(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		n2, stop := p.serveAt(t, "n2")
		defer stop()
		s, publisher := p.subscribe(t, "a", n2, "c"), newPeer(p.dial("b", p.plain))

		late := make(chan func() ([]byte, error), 100)
		p.view.intercept.Store(new(func(ctx context.Context, _ string, call func() ([]byte, error)) ([]byte, error) {
			late <- call
			<-ctx.Done()
			return nil, ctx.Err()
		}))
		began := time.Now()
		for range 20 {
			publisher.do(t, "PUBLISH c "+strings.Repeat("x", 1_000_000), ":0")
		}
		if took := time.Since(began); took > 300*time.Millisecond { // virtual time
			t.Errorf("publishing took %s", took)
		}
		p.expectMetric(t, "dropped_total", 20-1-8) // one is under way, and eight fit into the queue

		// What was given up is not sent again, and does not count when it arrives after later messages.
		sleep(time.Minute)
		p.view.intercept.Store(nil)
		publisher.do(t, "PUBLISH c first", ":0")
		s.expect(t, received("first"))
		_, _ = (<-late)()
		publisher.do(t, "PUBLISH c second", ":1")
		s.expect(t, received("second"))
		p.expectMetric(t, "dropped_total", 20)
	})
}

func TestSlowSubscribersAreDisconnected(t *testing.T) {
	payload := strings.Repeat("x", 1_000_000)
	inCluster(t, func(t *testing.T, p *ports) {
		slow, fast := p.subscribe(t, "slow", p.plain, "c"), p.subscribe(t, "fast", p.plain, "c")
		publisher := newPeer(p.dial("publisher", p.plain))
		for n := range 10 {
			publisher.do(t, "PUBLISH c "+payload, fmt.Sprint(":", 2-n/8))
			if _, err := fast.receive(); err != nil {
				t.Fatal(err)
			}
		}
		slow.expectClosed(t)
		p.expectMetric(t, "slow_subscribers_total", 1)
		p.expectMetric(t, "backlog_bytes", 0)

		// Each is within its own limit, but together they exceed that of the node.
		for n, messages := range []int{7, 8, 7, 7, 7} {
			channel := fmt.Sprint("c", n)
			p.subscribe(t, channel, p.plain, channel)
			for range messages {
				publisher.do(t, "PUBLISH "+channel+" "+payload, ":1")
			}
		}
		p.expectMetric(t, "slow_subscribers_total", 2)
		publisher.do(t, "PUBSUB CHANNELS", "*5 $1 c $2 c0 $2 c2 $2 c3 $2 c4")
	})
}

func TestLimitsOfSubscriptions(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		name := func(n int) string { return fmt.Sprintf("%01024d", n) }
		a := newPeer(p.dial("a", p.plain))
		a.do(t, "SUBSCRIBE x"+name(0)+" | PING", "-ERR a channel or pattern may be at most 1024 bytes long", "+PONG")

		fill := func(command string) (fit int) {
			for ; fit < 10_000; fit++ {
				a.send(t, command+" "+name(fit))
				if got, err := a.receive(); err != nil || got[0] == '-' {
					break
				}
			}
			return fit
		}
		if patterns, channels := fill("PSUBSCRIBE"), fill("SUBSCRIBE"); patterns != 64 || patterns+channels != (8<<20)/(1024+128) {
			t.Errorf("%d patterns and %d channels fit", patterns, channels)
		}

		newPeer(p.dial("b", p.plain)).do(t, "AUTH carts x | PSUBSCRIBE "+name(0), "+OK", "*3 $10 psubscribe …")
		a.do(t, "RESET | PSUBSCRIBE "+name(100), "+RESET", "*3 $10 psubscribe …")
		p.expectMetric(t, "subscriptions", 2)
	})
}

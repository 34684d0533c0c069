//go:build linux

package apps_test

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/async"
)

// handshakeLoad makes full handshakes with every node that is in rotation, and never retries one.
type handshakeLoad struct {
	stop func()
	// A node is out of rotation while its gate is locked.
	gates map[*node]*sync.Mutex

	mu       sync.Mutex
	count    map[*node]int
	failures []error
	served   map[string][]*x509.Certificate // by host, in the order of their first appearance
}

func (s *httpsSuite) startHandshakes(hosts []string) *handshakeLoad {
	l := &handshakeLoad{gates: map[*node]*sync.Mutex{}, count: map[*node]int{}, served: map[string][]*x509.Certificate{}}
	ctx, cancel := context.WithCancel(s.ctx)

	var clients sync.WaitGroup
	for _, n := range s.nodes {
		gate := &sync.Mutex{}
		l.gates[n] = gate

		clients.Go(func() {
			for i := 0; async.Sleep(ctx, 10*time.Millisecond); i++ {
				if !gate.TryLock() {
					continue
				}
				host := hosts[i%len(hosts)]
				cert, err := s.handshake(n, host)
				gate.Unlock()

				l.record(n, host, cert, err)
			}
		})
	}

	l.stop = func() {
		cancel()
		clients.Wait()
	}
	s.t.Cleanup(l.stop)
	return l
}

func (l *handshakeLoad) record(n *node, host string, cert *x509.Certificate, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.count[n]++
	if err != nil {
		l.failures = append(l.failures, fmt.Errorf("%s: %w", time.Now().Format(time.TimeOnly), err))
	} else if !slices.ContainsFunc(l.served[host], cert.Equal) {
		l.served[host] = append(l.served[host], cert)
	}
}

// renewals counts a host's certificates that clients have seen, and that were not ordered before they were due.
// The first two do not count: one is from before the load, and the test has asked for the other.
func (l *handshakeLoad) renewals(host string) int {
	l.mu.Lock()
	defer l.mu.Unlock()

	count := 0
	certs := l.served[host]
	for i := 2; i < len(certs); i++ {
		if certs[i].NotBefore.Sub(certs[i-1].NotBefore) >= shortRenewal {
			count++
		}
	}
	return count
}

// renewUnderKills gives three hosts short-lived certificates, and kills the leader at each step of an order.
func (s *httpsSuite) renewUnderKills() {
	if !isFull() { // each kill waits for a renewal
		return
	}

	hosts := webHosts
	earlierOrders := len(s.ca.ordersOf(hosts...))
	load := s.startHandshakes(hosts)
	s.awaitSeen(load, hosts)

	s.ca.issueShortLived(true)
	for _, host := range hosts {
		s.cli("certificate renew " + host)
	}
	for _, host := range hosts {
		s.awaitServed(host, isShortLived, s.nodes...)
	}

	s.checkRenewalWindow(hosts)

	steps := []string{stepOrder, stepChallenge, stepFinalize}
	for _, step := range steps {
		s.killLeaderAt(step, hosts, load, func() {})
	}

	for _, host := range hosts {
		s.eventually("two renewals of "+host, func() error {
			if count := load.renewals(host); count < 2 {
				return fmt.Errorf("there were %d", count)
			}
			return nil
		})
	}

	// The last renewals are long-lived, so that no order is under way when they are counted.
	s.killLeaderAt(stepCertificate, hosts, load, func() { s.ca.issueShortLived(false) })
	for _, host := range hosts {
		s.awaitServed(host, func(c *x509.Certificate) bool { return !isShortLived(c) }, s.nodes...)
	}
	s.awaitSeen(load, hosts)
	load.stop()

	s.judgeRenewals(load, hosts, len(s.ca.ordersOf(hosts...))-earlierOrders, len(steps)+1)
}

// checkRenewalWindow fails if the leader ignores the CA's window. Its own schedule leaves too little time for the kills.
func (s *httpsSuite) checkRenewalWindow(hosts []string) {
	for _, host := range hosts {
		cert, err := s.api.GetCertificate(s.ctx, host, client.WithConsistency(client.Strong))
		must(s.t, err)

		if cert.NotAfter.Sub(cert.RenewAt) > shortLife/3 {
			return
		}
	}
	s.t.Errorf("none of %q is renewed in the window that the CA suggests", hosts)
}

// awaitSeen waits until the load has seen the certificates that the hosts have now.
func (s *httpsSuite) awaitSeen(load *handshakeLoad, hosts []string) {
	for _, host := range hosts {
		s.awaitServed(host, func(cert *x509.Certificate) bool {
			load.mu.Lock()
			defer load.mu.Unlock()
			return slices.ContainsFunc(load.served[host], cert.Equal)
		}, s.nodes...)
	}
}

// killLeaderAt kills the leader when the CA has carried out a step and has not responded yet. It restarts the node
// when another one leads, and returns it to the rotation as a balancer would: when it reports that it is ready.
func (s *httpsSuite) killLeaderAt(step string, hosts []string, load *handshakeLoad, onceArmed func()) {
	leader := s.leader()
	incarnation := s.incarnation(leader)
	for _, host := range hosts {
		s.ca.point(host, s.nodesBut(leader)[0].ip) // a validation at a dead node would rightly fail
	}

	trap := s.ca.setTrap(step)
	onceArmed()
	select {
	case <-trap.sprung:
	case <-s.ctx.Done():
		s.t.Fatal(context.Cause(s.ctx))
	case <-time.After(patience):
		s.t.Fatalf("the CA got no request for %s", step)
	}

	load.gates[leader].Lock()
	s.crash(leader)
	close(trap.release)

	successor := s.leader()
	s.t.Logf("killed %s at %s; %s leads", leader.name, step, successor.name)

	s.startNode(leader)
	s.eventually(leader.name+" to accept traffic", func() error {
		_, err := s.curl(leader, "--fail", leader.ip, "http", "/.well-known/paceline/ready")
		return err
	})
	load.gates[leader].Unlock()
	s.awaitNode(leader, incarnation)
}

func (s *httpsSuite) judgeRenewals(load *handshakeLoad, hosts []string, orders, kills int) {
	handshakes := 0
	for _, n := range s.nodes {
		handshakes += load.count[n]
		if load.count[n] == 0 {
			s.t.Errorf("%s had no handshake", n.name)
		}
	}
	for _, err := range load.failures[:min(len(load.failures), 20)] {
		s.t.Errorf("a handshake failed at %v", err)
	}

	renewals := 0
	for _, host := range hosts {
		renewals += load.renewals(host)
		if load.renewals(host) < 3 {
			s.t.Errorf("%s had only %d renewals that were due", host, load.renewals(host))
		}
	}

	extra := orders - renewals - len(hosts)
	s.t.Logf("%d handshakes, %d failed; %d renewals of %d hosts; %d leader kills, %d extra orders",
		handshakes, len(load.failures), renewals, len(hosts), kills, extra)

	// The kill at stepOrder loses an order for certain, which proves that the count finds one.
	if extra < 1 || extra > kills {
		s.t.Errorf("%d leader kills caused %d extra orders; want at least 1, and at most 1 for each", kills, extra)
	}
}

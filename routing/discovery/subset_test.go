package discovery_test

import (
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/miekg/dns"

	"github.com/pacelinehq/paceline/fsm"
)

// targetsFor returns the sorted SRV targets of the group big that a client gets in 1232 bytes.
func targetsFor(t *testing.T, s *server, client string) (targets []string) {
	t.Helper()
	w := &writer{remote: &net.UDPAddr{IP: net.ParseIP(client)}}
	s.ServeDNS(w, new(dns.Msg).SetQuestion("_big._tcp.paceline.", dns.TypeSRV).SetEdns0(1232, false))

	m := new(dns.Msg)
	must(t, m.Unpack(w.sent))
	for _, rr := range m.Answer {
		targets = append(targets, rr.(*dns.SRV).Target)
	}
	slices.Sort(targets)
	return targets
}

// HAProxy removes the servers that an answer lacks, and does not retry by TCP.
func TestTruncatedAnswersAreAStableSubset(t *testing.T) {
	c := newCluster()
	c.Group("big", nil)
	for n := range 40 {
		c.Run("big", id(100+n), "n1", fmt.Sprintf("10.2.0.1:%d", 8000+n), fsm.Healthy)
	}
	one, other := serve(t, c), serve(t, c)

	first := targetsFor(t, one, "10.0.0.9")
	if len(first) < 15 || len(first) == 40 {
		t.Fatalf("%d targets", len(first))
	}
	for _, s := range []*server{one, other} {
		if again := targetsFor(t, s, "10.0.0.9"); !slices.Equal(again, first) {
			t.Errorf("first %v\nthen %v", first, again)
		}
	}

	used := map[string]bool{}
	for n := range 50 {
		for _, target := range targetsFor(t, one, fmt.Sprintf("10.0.1.%d", n)) {
			used[target] = true
		}
	}
	if len(used) != 40 {
		t.Errorf("50 clients use %d of 40 instances", len(used))
	}

	c.Run("big", id(200), "n1", "10.2.0.1:9000", fsm.Healthy)
	added := slices.DeleteFunc(targetsFor(t, one, "10.0.0.9"), func(target string) bool { return slices.Contains(first, target) })
	if len(added) > 1 {
		t.Errorf("one more instance brings in %v", added)
	}
}

func TestInstancesOnOneMachineShareAnAddressRecord(t *testing.T) {
	c := newCluster()
	c.Group("big", nil)
	for n, address := range []string{"10.2.0.1:1", "10.2.0.1:2", "10.2.0.2:1", "[fd00::1]:1", "[fd00::1]:2"} {
		c.Run("big", id(100+n), "n1", address, fsm.Healthy)
	}

	s := serve(t, c)
	for typ, want := range map[uint16]int{dns.TypeA: 2, dns.TypeAAAA: 1, dns.TypeSRV: 5} {
		if m := s.ask(t, "tcp", "big.paceline.", typ); len(m.Answer) != want {
			t.Errorf("want %d records: %v", want, m)
		}
	}
}

func TestResponsesEchoEDNS(t *testing.T) {
	s := serve(t, newCluster())
	for _, opcode := range []int{dns.OpcodeQuery, dns.OpcodeStatus, dns.OpcodeUpdate} {
		for _, do := range []bool{false, true} {
			m := s.ask(t, "tcp", "web.paceline.", dns.TypeA, func(m *dns.Msg) { m.SetEdns0(1232, do).Opcode = opcode })
			if opt := m.IsEdns0(); opt == nil || opt.Do() != do {
				t.Errorf("opcode %d, DO %t: %v", opcode, do, m)
			}
		}
	}
}

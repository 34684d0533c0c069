package driver_test

import (
	"net"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

func TestPortsOfAnAddressThatTheMachineLacks(t *testing.T) {
	ports := driver.NewPorts("203.0.113.254", 20000, 20009, 0) // reserved for documentation
	defer ports.Close()

	for _, fixed := range []int{0, 20005} {
		_, err := ports.Take(fixed)
		if err == nil {
			t.Skip("this machine may listen on addresses that it does not have")
		}
		if fsm.KindOf(err) != fsm.Unavailable || !strings.Contains(err.Error(), "does not have the address 203.0.113.254, as behind NAT; set --instance-address") {
			t.Errorf("port %d: %v", fixed, err)
		}
	}
}

func TestTheHostOfAnInstance(t *testing.T) {
	for _, tt := range []struct {
		isLoopback bool
		node, want string
	}{
		{false, "10.0.0.2", "10.0.0.2"},
		{true, "10.0.0.2", "127.0.0.1"},
		{true, "node.example", "127.0.0.1"},
		{true, "127.0.0.2", "127.0.0.2"},
		{true, "::1", "::1"},
	} {
		if got := (driver.Spec{Loopback: tt.isLoopback}).Host(tt.node); got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}

func TestAPortMustBeFreeOnBothHosts(t *testing.T) {
	const nodeHost, ownHost = "127.0.0.2", "127.0.0.1"
	for _, busyHost := range []string{nodeHost, ownHost} {
		l, err := net.Listen("tcp", busyHost+":0")
		if err != nil {
			t.Skip("this machine has only one loopback address")
		}

		ports := driver.NewPorts(nodeHost, 20000, 20009, 0)
		if _, err := ports.TakeAt(ownHost, l.Addr().(*net.TCPAddr).Port); err == nil || !strings.Contains(err.Error(), "is in use") {
			t.Errorf("a port that is in use on %s: got %v", busyHost, err)
		}
		ports.Close()
		_ = l.Close()
	}
}

package driver_test

import (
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

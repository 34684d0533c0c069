package harness_test

import (
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Reservations share no memory, so two in one process meet as those of two processes do.
// Nothing listens on the ports here: without the lock, some would be given out twice.
func TestNoPortIsReservedTwice(t *testing.T) {
	seen := map[string]bool{}
	note := func(port string) {
		if seen[port] {
			t.Errorf("%s was given out twice", port)
		}
		seen[port] = true
	}

	for range 200 {
		note(harness.FreeAddr(t))
	}
	for range 20 {
		note(fmt.Sprint(harness.PortBase(t)))
	}
}

func TestPortsReturnWhenTheTestEnds(t *testing.T) {
	for range 100 { // more than there are blocks
		t.Run("", func(t *testing.T) { harness.PortBase(t) })
	}
}

func TestTakeSkipsBusyPortsAndBeginsAgain(t *testing.T) {
	b, err := harness.ReserveBlock()
	must(t, err)
	defer b.Release()

	tcp, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", b.Base+1))
	must(t, err)
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", fmt.Sprintf("127.0.0.1:%d", b.Base+2))
	must(t, err)
	defer udp.Close()

	_, err = b.Take(96)
	must(t, err)
	got, err := b.Take(3)
	if want := []int{b.Base + 98, b.Base, b.Base + 3}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}

	if got, err := b.Take(98); err == nil {
		t.Errorf("got %d ports, although 97 are free", len(got))
	}
}

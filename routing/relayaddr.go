package routing

import (
	"net/netip"
	"runtime"
)

// RelayAddr returns the loopback address at which a node's relays reach internal services, given the node's internal
// address. It reports false where the system has no further loopback addresses.
//
// The proxy looks up no caller there. A relay's socket is the node's own, so each lookup would search all processes in vain.
func RelayAddr(internal netip.Addr) (netip.Addr, bool) {
	if runtime.GOOS != "linux" || !internal.Is4() {
		return netip.Addr{}, false
	}

	b := internal.As4()
	b[1] ^= 0x80
	return netip.AddrFrom4(b), true
}

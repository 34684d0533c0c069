package routing

import (
	"net/netip"
	"runtime"
)

// LinkAddr returns the loopback address at which linked processes and relays reach the internal service with a port, on a
// node whose internal address is internal. It reports false where the system has no further loopback addresses.
//
// Only a link hands the address out, and only this service listens there. So the proxy need not look up who has
// connected, which spares programs that open a connection to their database for each request.
//
// The result must never change: running instances have it in their variables. It differs for nodes that share a machine
// and have different internal addresses.
func LinkAddr(internal netip.Addr, port int) (netip.Addr, bool) {
	if runtime.GOOS != "linux" || !internal.Is4() {
		return netip.Addr{}, false
	}

	b := internal.As4()
	b[1] ^= byte(port >> 8)
	b[2] ^= byte(port)
	return netip.AddrFrom4(b), true
}

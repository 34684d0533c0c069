package discovery

import (
	"crypto/sha256"
	"encoding/binary"
	"net"
	"net/netip"

	"github.com/miekg/dns"
)

// client is the sender of a query.
type client struct {
	ip    netip.Addr
	isUDP bool
}

func clientAt(address net.Addr) client {
	switch a := address.(type) {
	case *net.UDPAddr:
		return client{ip: a.AddrPort().Addr().Unmap(), isUDP: true}
	case *net.TCPAddr:
		return client{ip: a.AddrPort().Addr().Unmap()}
	}
	return client{}
}

// sharedAddressSpace (RFC 6598) is not routed on the internet, and is common in overlay networks.
var sharedAddressSpace = netip.MustParsePrefix("100.64.0.0/10")

// maxSize is the size of the largest response to a query with this OPT record, which may be nil. The
// address of a UDP packet may be a victim's, so a public one gets little more than it has sent, and
// has to retry by TCP for the rest.
func (c client) maxSize(opt *dns.OPT) int {
	isPrivate := c.ip.IsPrivate() || c.ip.IsLoopback() || c.ip.IsLinkLocalUnicast() || sharedAddressSpace.Contains(c.ip)
	switch {
	case !c.isUDP:
		return dns.MaxMsgSize
	case opt == nil || !isPrivate:
		return dns.MinMsgSize
	}
	return min(max(int(opt.UDPSize()), dns.MinMsgSize), MaxPrivateUDPSize)
}

// ringPosition places a client's address or an instance's ID on the ring from which [pick] takes
// subsets. It is the same on every node.
func ringPosition(key []byte) uint64 {
	sum := sha256.Sum256(key)
	return binary.BigEndian.Uint64(sum[:])
}

package nodeaddr

import (
	"net/netip"
	"slices"
)

// privateRanges are those that the internet does not route. Tailscale uses 100.64.0.0/10, from RFC 6598.
var privateRanges = []netip.Prefix{
	netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("172.16.0.0/12"), netip.MustParsePrefix("192.168.0.0/16"),
	netip.MustParsePrefix("100.64.0.0/10"), netip.MustParsePrefix("fc00::/7"),
	netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128"),
}

// IsPrivate reports whether the internet does not route an address.
func IsPrivate(ip netip.Addr) bool {
	ip = ip.Unmap()
	return IsPrivateRange(netip.PrefixFrom(ip, ip.BitLen()))
}

// IsPrivateRange reports whether the internet routes no address of a range.
func IsPrivateRange(p netip.Prefix) bool {
	return slices.ContainsFunc(privateRanges, func(r netip.Prefix) bool { return r.Bits() <= p.Bits() && r.Contains(p.Addr()) })
}

package config

import (
	"cmp"
	"net"
	"slices"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
)

// AdvertisedAPI is the address of the API as clients see it, "" if only this machine of
// several reaches it.
func (c *Config) AdvertisedAPI() string {
	if c.PublicAPI != "" {
		return c.PublicAPI
	}
	if IsLoopback(c.APIAddr) && !IsLoopback(c.PeerAddr) {
		return ""
	}
	return c.Reachable(c.APIAddr)
}

// AdvertisedRedisCluster is the address of the Redis Cluster listener as clients see it, "" if only this machine of
// several reaches it. Clients are sent to [Config.InstanceHost] if that can lead to the listener.
func (c *Config) AdvertisedRedisCluster() string {
	nodeHost := c.InstanceHost()
	isLocalOnly := IsLoopback(c.RedisClusterAddr) && !IsLoopback(c.PeerAddr)
	if isLocalOnly || nodeHost == "" {
		return ""
	}

	host, port, _ := net.SplitHostPort(c.RedisClusterAddr)
	if host == "" || host == nodeHost || net.ParseIP(host).IsUnspecified() {
		return net.JoinHostPort(nodeHost, port)
	}

	isBehindNAT := c.InstanceAddress == "" && !isOwnIP(net.ParseIP(nodeHost))
	if isBehindNAT {
		return net.JoinHostPort(nodeHost, port)
	}
	return c.RedisClusterAddr
}

// isOwnIP reports whether an interface of this machine has an address.
func isOwnIP(ip net.IP) bool {
	addrs, _ := net.InterfaceAddrs() // without them, the advertised address is the best guess
	return ip.IsLoopback() || slices.ContainsFunc(addrs, func(addr net.Addr) bool {
		subnet, is := addr.(*net.IPNet)
		return is && subnet.IP.Equal(ip)
	})
}

// LocalAPI is where programs of this machine reach the API.
func (c *Config) LocalAPI() string {
	host, port, _ := net.SplitHostPort(c.APIAddr)
	if ip := net.ParseIP(host); ip == nil || ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}

// InstanceHost is the address that instances listen on: the node's own, as the
// other nodes reach it.
func (c *Config) InstanceHost() string {
	if c.InstanceAddress != "" {
		return c.InstanceAddress
	}
	addr, err := cluster.AdvertisedHost(c.Advertise, c.PeerAddr, c.Join)
	if err != nil {
		return ""
	}
	return addr
}

// Reachable is the address of a listener as others reach it.
func (c *Config) Reachable(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = cmp.Or(c.InstanceHost(), host)
	}
	return net.JoinHostPort(host, port)
}

// IsLoopback reports whether only this machine reaches an address.
func IsLoopback(addr string) bool { return nodeaddr.IsLoopback(addr) }

// FoundsClusterIfEmpty reports whether the node would found a cluster if it lost its data. peer and gossip are its advertised addresses.
// A node that joins only itself, as the first one of `paceline cluster create` does, needs a key file to start without data.
func (c *Config) FoundsClusterIfEmpty(peer, gossip string) bool {
	isOther := func(addr string) bool {
		return !slices.Contains([]string{peer, gossip, c.PeerAddr, c.GossipAddr}, addr)
	}
	canFoundAlone := c.ClusterKeyFile != "" && c.BootstrapExpect <= 1
	return len(c.Join) == 0 || (canFoundAlone && !slices.ContainsFunc(c.Join, isOther))
}

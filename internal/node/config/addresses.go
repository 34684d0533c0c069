package config

import (
	"cmp"
	"net"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/node/nodeaddr"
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
// several reaches it. It never depends on --instance-address, which may be on another network.
func (c *Config) AdvertisedRedisCluster() string {
	if IsLoopback(c.RedisClusterAddr) && !IsLoopback(c.PeerAddr) {
		return ""
	}

	host, port, _ := net.SplitHostPort(c.RedisClusterAddr)
	peerHost, _, _ := net.SplitHostPort(c.PeerAddr)
	isEverywhere := host == "" || net.ParseIP(host).IsUnspecified()
	if !isEverywhere && host != peerHost {
		return c.RedisClusterAddr
	}

	// The address that leads to the peer port leads here too, also through NAT.
	advertised, err := cluster.AdvertisedHost(c.Advertise, c.PeerAddr, c.Join)
	if err != nil {
		return ""
	}
	return net.JoinHostPort(advertised, port)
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

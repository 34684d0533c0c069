package config

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/pflag"
)

// WithDefaults returns c with the defaults of the flags.
func (c Config) WithDefaults() Config {
	c.Flags(pflag.NewFlagSet("", pflag.ContinueOnError))
	return c
}

// Flags defines the node's flags on a flag set, with the values of c as
// defaults for those that are set.
func (c *Config) Flags(f *pflag.FlagSet) {
	f.StringVar(&c.Name, "name", c.Name, "name of this node, its identity in the cluster (default: the host name)")
	f.StringVar(&c.Zone, "zone", c.Zone, "zone that this node stands in; instances are spread over zones")
	f.StringToStringVar(&c.Labels, "label", c.Labels, "label of this node, key=value; repeatable")
	f.StringVar(&c.DataDir, "data-dir", cmp.Or(c.DataDir, "data"), "directory of the Raft log, snapshots and instances")

	f.StringVar(&c.Bind, "bind", cmp.Or(c.Bind, "127.0.0.1"), "IP address of every listener that has no address of its own; 0.0.0.0 for all addresses of the machine")
	f.IntVar(&c.PortBase, "port-base", cmp.Or(c.PortBase, DefaultPortBase), "port of the API, from which those of the other listeners are counted; nodes of one machine need bases that are 100 apart")
	f.StringVar(&c.APIAddr, "api-addr", c.APIAddr, "address of the HTTP API (default: --bind and --port-base)")
	f.StringVar(&c.PeerAddr, "peer-addr", c.PeerAddr, "address for Raft and forwarding between nodes (default: --bind and the port base + 1)")
	f.StringVar(&c.GossipAddr, "gossip-addr", c.GossipAddr, "address for gossip, TCP and UDP (default: --bind and the port base + 2)")
	f.StringVar(&c.TrafficAddr, "traffic-addr", c.TrafficAddr, "address where the services' HTTP traffic is accepted, or \"off\"; services with ports of their own use its host (default: --bind and the port base + 80)")
	f.StringVar(&c.RedisAddr, "redis-addr", c.RedisAddr, "address for clients of Redis, who find the keyspaces' data there, or \"off\" (default: the address of the API and the port base + 5)")
	f.StringVar(&c.RedisClusterAddr, "redis-cluster-addr", c.RedisClusterAddr, "address for clients that know Redis Cluster, and go to the node that has a key, or \"off\" (default: the address of the API and the port base + 6)")
	f.StringVar(&c.Advertise, "advertise", c.Advertise, "IP address that other nodes reach this one at, or \"auto\"")
	f.StringVar(&c.PublicAPI, "public-api", c.PublicAPI, "host:port of the API as clients see it (default: the advertised address)")

	f.IntVar(&c.BootstrapExpect, "bootstrap-expect", cmp.Or(c.BootstrapExpect, 1), "number of nodes that found the cluster together; the same on all of them")
	f.StringSliceVar(&c.Join, "join", c.Join, "addresses of nodes to join (their port for gossip, or for Raft if the cluster has a key), the same on all nodes that found the cluster; or an invitation, as \"paceline node invite\" prints it")
	f.BoolVar(&c.NonVoter, "non-voter", c.NonVoter, "never become a voter of Raft")
	f.IntVar(&c.MaxVoters, "max-voters", cmp.Or(c.MaxVoters, 5), "further nodes are non-voters")
	f.DurationVar(&c.DeadNodeGrace, "dead-node-grace", cmp.Or(c.DeadNodeGrace, 10*time.Minute), "how long a voter may be dead before the leader removes it")
	f.StringVar(&c.Profile, "profile", cmp.Or(c.Profile, "lan"), "timers of Raft and gossip: lan or wan")
	f.StringVar(&c.LogStore, "raft-log-store", c.LogStore, "store of the Raft log: wal, or boltdb for a new data directory; wal converts a log of boltdb (default: the store that the directory has, wal for a new one)")

	f.StringVar(&c.ClusterKeyFile, "cluster-key-file", c.ClusterKeyFile, "file of the secret that closes the ports between nodes, the same on every machine; \"paceline keygen\" makes one (default: the node's own, in its data directory)")
	f.StringVar(&c.TokenFile, "token-file", c.TokenFile, "file of API tokens, beside those of \"paceline token create\": lines of role:token, with a role of viewer, operator, deployer or admin and at least 16 characters")
	f.StringVar(&c.OpenAPI, "open-api", c.OpenAPI, "who needs no token for the API and the ports for Redis: \"on\" for all programs of this machine, \"container\" also for those that come by this container's networks, or \"off\"")
	f.Lookup("open-api").NoOptDefVal = OpenMachine
	f.StringVar(&c.APICert, "api-cert", c.APICert, "PEM file of a certificate chain for the API and the ports for Redis (default: one that the cluster signs)")
	f.StringVar(&c.APIKey, "api-key", c.APIKey, "PEM file of that certificate's key")
	f.StringSliceVar(&c.AllowHosts, "allow-host", c.AllowHosts, "name with a dot that browsers and programs may use for this node's API without a token; repeatable")
	f.BoolVar(&c.Insecure, "insecure", c.Insecure, "speak plain text with clients of other machines, and run a new node without a cluster key, at whose ports everybody commands the cluster")

	f.StringSliceVar(&c.TrustedProxies, "trusted-proxies", c.TrustedProxies, "networks of proxies in front whose X-Forwarded-* fields are believed, such as 10.0.0.0/8; repeatable")
	f.BoolVar(&c.ProxyProtocol, "proxy-protocol", c.ProxyProtocol, "connections of trusted proxies begin with a PROXY protocol header, version 2")
	f.StringVar(&c.TrafficCert, "traffic-cert", c.TrafficCert, "PEM file of the traffic address's certificate chain; it then speaks TLS and HTTP/2")
	f.StringVar(&c.TrafficKey, "traffic-key", c.TrafficKey, "PEM file of that certificate's key")
	f.Float64Var(&c.AccessLog, "access-log", c.AccessLog, "share of the proxied requests that are logged, 0 to 1; failed ones are always, when it is above 0")

	f.StringVar(&c.DNSAddr, "dns-addr", cmp.Or(c.DNSAddr, Off), "address of the DNS server for services, UDP and TCP; \"on\" for --bind and the port base + 53, or \"off\"")
	f.StringVar(&c.DNSDomain, "dns-domain", cmp.Or(c.DNSDomain, "paceline"), "domain that the DNS server answers for: GROUP.DOMAIN")
	f.DurationVar(&c.DNSTTL, "dns-ttl", c.DNSTTL, "how long clients may keep answers of the DNS server")

	for _, a := range c.Added {
		f.StringVar(&a.Addr, a.Flag, cmp.Or(a.Addr, Off), fmt.Sprintf("address of the %s; \"on\" for --bind and the port base + %d, or \"off\"", a.Use, a.Port))
	}

	f.StringSliceVar(&c.Allow, "allow", c.Allow, "executable that templates may run: an absolute path, or a directory ending in /; repeatable")
	f.BoolVar(&c.AllowArtifacts, "allow-artifacts", c.AllowArtifacts, "run uploaded programs; every deployer can then run any code on this machine, as the instances' user")
	f.StringSliceVar(&c.AllowEnv, "allow-env", c.AllowEnv, "variable that templates may set although it makes programs load code, such as LD_PRELOAD; the same on every node; repeatable")
	f.StringVar(&c.InstanceUser, "instance-user", c.InstanceUser, "user that instances run as: NAME, UID or UID:GID, never root (default: 65534 if the node runs as root, else the node's own)")
	f.Float64Var(&c.CPU, "cpu", c.CPU, "cores offered to instances (default: all)")
	f.Int64Var(&c.MemoryMiB, "memory", c.MemoryMiB, "MiB of memory offered to instances (default: all)")
	f.StringVar(&c.InstanceAddress, "instance-address", c.InstanceAddress, "IP address that instances listen on (default: the advertised one)")
	f.StringVar(&c.InstancePorts, "instance-ports", cmp.Or(c.InstancePorts, "20000-29999"), "range of ports given to instances")
	c.Docker.flags(f)
	c.Webhook.flags(f)
	c.Prometheus.flags(f)

	f.DurationVar(&c.EvaluationInterval, "evaluation-interval", cmp.Or(c.EvaluationInterval, 5*time.Second), "time between two evaluations of the policies")
	f.StringVar(&c.DebugAddr, "debug-addr", c.DebugAddr, "loopback address for Go's profiles (/debug/pprof); empty for none")
	f.StringVar(&c.LogLevel, "log-level", cmp.Or(c.LogLevel, "info"), "debug, info, warn or error")
	f.StringVar(&c.LogFormat, "log-format", cmp.Or(c.LogFormat, "auto"), "text, json, or auto: text on a terminal")
}

package config

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/internal/input/units"
)

// WithDefaults returns c with the defaults of the flags.
func (c Config) WithDefaults() Config {
	c.Flags(pflag.NewFlagSet("", pflag.ContinueOnError))
	return c
}

// Flags defines the node's flags on a flag set, with the values of c as
// defaults for those that are set.
func (c *Config) Flags(f *pflag.FlagSet) {
	f.StringVar(&c.Name, "name", c.Name, "unique name of this node in the cluster (default: the host name)")
	f.StringVar(&c.Zone, "zone", c.Zone, "availability zone of this node; instances are spread across zones")
	f.StringToStringVar(&c.Labels, "label", c.Labels, "label of this node, as key=value; repeatable")
	f.StringVar(&c.DataDir, "data-dir", cmp.Or(c.DataDir, "data"), "directory for the node's data: Raft log, snapshots, keys and instances")
	f.StringVar(&c.BackupDir, "backup-dir", c.BackupDir, "existing directory in which backup schedules may write while this node leads; it is hidden from instances")
	f.Int64Var(&c.StoreMemoryMiB, "store-memory", c.StoreMemoryMiB, "memory for the keys and values of keyspaces, in MiB or with a unit; writes beyond it are refused (default: about half of what the process may use)")

	f.StringVar(&c.Bind, "bind", cmp.Or(c.Bind, "127.0.0.1"), "IP address for ports that have no address of their own; 0.0.0.0 for all interfaces")
	f.IntVar(&c.PortBase, "port-base", cmp.Or(c.PortBase, DefaultPortBase), "API port, from which the other ports are offset; nodes on one machine need bases at least 100 apart")
	f.StringVar(&c.APIAddr, "api-addr", c.APIAddr, "listen address of the HTTP API (default: --bind, at --port-base)")
	f.StringVar(&c.PeerAddr, "peer-addr", c.PeerAddr, "listen address for Raft and calls between nodes (default: --bind, at --port-base + 1)")
	f.StringVar(&c.GossipAddr, "gossip-addr", c.GossipAddr, "listen address for gossip, TCP and UDP (default: --bind, at --port-base + 2)")
	f.StringVar(&c.TrafficAddr, "traffic-addr", c.TrafficAddr, "listen address for HTTP traffic to services, or \"off\"; services with their own ports listen on the same host (default: --bind, at --port-base + 80)")
	f.StringVar(&c.RedisAddr, "redis-addr", c.RedisAddr, "listen address for Redis clients, or \"off\" (default: the API's host, at --port-base + 5)")
	f.StringVar(&c.RedisClusterAddr, "redis-cluster-addr", c.RedisClusterAddr, "listen address for Redis Cluster clients, which are redirected to the node that holds a key, or \"off\" (default: the API's host, at --port-base + 6)")
	f.StringVar(&c.Advertise, "advertise", c.Advertise, "IP address to advertise to other nodes, or \"auto\" for its address from \"paceline network setup\", or else the one that routes to the --join peers or, without any, that of the default route")
	f.StringVar(&c.PublicAPI, "public-api", c.PublicAPI, "host:port at which clients reach the API (default: the advertised address, or the public one with the tunnel of \"paceline network\")")

	f.IntVar(&c.BootstrapExpect, "bootstrap-expect", cmp.Or(c.BootstrapExpect, 1), "number of nodes to wait for before bootstrapping the cluster; must be the same on all of them")
	f.StringSliceVar(&c.Join, "join", c.Join, "addresses of nodes to join, the same on all bootstrapping nodes (gossip port, or Raft port if the cluster has a key); or an invitation from \"paceline node invite\"")
	f.BoolVar(&c.NonVoter, "non-voter", c.NonVoter, "never be promoted to a Raft voter; a node that is already a voter stays one")
	f.IntVar(&c.MaxVoters, "max-voters", cmp.Or(c.MaxVoters, 5), "maximum number of Raft voters; additional nodes join as non-voters")
	f.DurationVar(&c.DeadNodeGrace, "dead-node-grace", cmp.Or(c.DeadNodeGrace, 10*time.Minute), "how long a voter may be down before the leader removes it")
	f.IntVar(&c.HoldFeatureLevel, "hold-feature-level", c.HoldFeatureLevel, "keep the cluster from rising above this feature level, so that an upgrade can be rolled back: 17 for release 0.9.0")
	f.StringVar(&c.Profile, "profile", cmp.Or(c.Profile, "lan"), "timing profile for Raft and gossip: lan or wan")
	f.StringVar(&c.LogStore, "raft-log-store", c.LogStore, "Raft log store: wal or boltdb; boltdb needs a new data directory, and wal migrates an existing boltdb log (default: the store in use, or wal for a new data directory)")

	f.StringVar(&c.ClusterKeyFile, "cluster-key-file", c.ClusterKeyFile, "file with the shared key that secures traffic between nodes; create it with \"paceline keygen\" and copy it to every node (default: the key in the data directory)")
	f.StringVar(&c.TokenFile, "token-file", c.TokenFile, "file of static API tokens, one role:token per line; role is viewer, operator, deployer or admin, and a token has at least 16 characters")
	f.StringVar(&c.OpenAPI, "open-api", c.OpenAPI, "allow API and Redis clients without a token: \"on\" for clients on this machine, \"container\" to include this container's networks, or \"off\"")
	f.Lookup("open-api").NoOptDefVal = OpenMachine
	f.StringVar(&c.APICert, "api-cert", c.APICert, "PEM certificate chain for the API and Redis ports (default: a certificate signed by the cluster's CA)")
	f.StringVar(&c.APIKey, "api-key", c.APIKey, "PEM private key for --api-cert")
	f.StringSliceVar(&c.AllowHosts, "allow-host", c.AllowHosts, "additional domain name to accept in the Host header of API requests without a token; repeatable")
	f.BoolVar(&c.Insecure, "insecure", c.Insecure, "accept plaintext connections from other machines, and start a new node without a cluster key; anyone who can reach its ports then controls the cluster")

	f.StringSliceVar(&c.TrustedProxies, "trusted-proxies", c.TrustedProxies, "networks of reverse proxies whose X-Forwarded-* headers are trusted, such as 10.0.0.0/8; repeatable")
	f.BoolVar(&c.ProxyProtocol, "proxy-protocol", c.ProxyProtocol, "expect a PROXY protocol v2 header on connections from trusted proxies")
	f.StringVar(&c.TrafficCert, "traffic-cert", c.TrafficCert, "PEM certificate chain for --traffic-addr; enables TLS and HTTP/2")
	f.StringVar(&c.TrafficKey, "traffic-key", c.TrafficKey, "PEM private key for --traffic-cert")
	c.RestartGrace = new(*cmp.Or(c.RestartGrace, new(2*time.Minute)))
	f.DurationVar(c.RestartGrace, "restart-grace", *c.RestartGrace, "how long after SIGTERM this node's instances are not replaced, as long as they respond; 0 replaces them as soon as the node is marked down")
	f.DurationVar(&c.ShutdownDelay, "shutdown-delay", c.ShutdownDelay, "how long the node keeps serving after SIGTERM while its readiness checks fail, so that load balancers in front of it can notice; at most 5m")
	f.Float64Var(&c.AccessLog, "access-log", c.AccessLog, "fraction of proxied requests to log, from 0 to 1; above 0, failed requests are always logged")
	c.httpsFlags(f)
	c.internalFlags(f)

	f.StringVar(&c.DNSAddr, "dns-addr", cmp.Or(c.DNSAddr, Off), "listen address of the DNS server for service discovery, UDP and TCP: host:port, \"on\" (--bind, at --port-base + 53) or \"off\"")
	f.StringVar(&c.DNSDomain, "dns-domain", cmp.Or(c.DNSDomain, "paceline"), "domain to serve; a group resolves as GROUP.DOMAIN")
	f.DurationVar(&c.DNSTTL, "dns-ttl", c.DNSTTL, "TTL of DNS responses")

	for _, a := range c.Added {
		f.StringVar(&a.Addr, a.Flag, cmp.Or(a.Addr, Off), fmt.Sprintf("listen address of the %s: host:port, \"on\" (--bind, at --port-base + %d) or \"off\"", a.Use, a.Port))
	}

	c.instanceFlags(f)
	c.Docker.flags(f)
	c.Webhook.flags(f)
	c.Pools.flags(f)
	c.Prometheus.flags(f)

	f.DurationVar(&c.EvaluationInterval, "evaluation-interval", cmp.Or(c.EvaluationInterval, 5*time.Second), "interval between evaluations of scaling policies")
	f.StringVar(&c.DebugAddr, "debug-addr", c.DebugAddr, "loopback address on which to serve /debug/pprof (default: disabled)")
	f.StringVar(&c.LogLevel, "log-level", cmp.Or(c.LogLevel, "info"), "log level: debug, info, warn or error")
	f.StringVar(&c.LogFormat, "log-format", cmp.Or(c.LogFormat, "auto"), "log format: text, json or auto (text on a terminal, otherwise json)")

	units.AcceptSize(f.Lookup("memory"), units.MiB)
	units.AcceptSize(f.Lookup("store-memory"), units.MiB)
	units.AcceptCPU(f.Lookup("cpu"))
	units.AcceptPercent(f.Lookup("access-log"))
}

// instanceFlags defines what instances may run, and the user, resources and addresses that they get.
func (c *Config) instanceFlags(f *pflag.FlagSet) {
	f.BoolVar(&c.TrustDeployers, "trust-deployers", c.TrustDeployers, "allow uploaded programs, all images, root in containers, code-loading variables and any command in exec; templates get no path of this machine")
	f.StringSliceVar(&c.Allow, "allow", c.Allow, "executable that templates may run: an absolute path, or a directory ending in /; repeatable")
	f.BoolVar(&c.AllowArtifacts, "allow-artifacts", c.AllowArtifacts, "run uploaded programs; any deployer can then run arbitrary code on this machine as the instance user")
	f.StringSliceVar(&c.AllowEnv, "allow-env", c.AllowEnv, "code-loading environment variable, such as LD_PRELOAD, that templates may set; must be the same on all nodes; repeatable")
	f.StringVar(&c.InstanceUser, "instance-user", c.InstanceUser, "user to run instances as: NAME, UID or UID:GID, never root (default: 65534 if the node runs as root, otherwise the node's user)")
	f.IntVar(&c.InstanceTasks, "instance-tasks", c.InstanceTasks, "most processes and threads of one instance of the process driver (default: 4096)")
	f.BoolVar(&c.AllowUnconfined, "allow-unconfined", c.AllowUnconfined, "start processes even if Landlock cannot isolate them, which needs Linux 5.19 and a --data-dir such as /var/lib/paceline; they can then read each other's secrets")
	f.BoolVar(&c.PortableDriver, "portable-driver", c.PortableDriver, PortableDriverUsage)

	f.Float64Var(&c.CPU, "cpu", c.CPU, "CPU cores available to instances, such as 2 or 1500m (default: all)")
	f.Int64Var(&c.MemoryMiB, "memory", c.MemoryMiB, "memory available to instances, in MiB or with a unit, such as 4Gi (default: all)")
	f.StringVar(&c.InstanceAddress, "instance-address", c.InstanceAddress, "IP address that instances listen on (default: the advertised address)")
	f.StringVar(&c.InstancePorts, "instance-ports", cmp.Or(c.InstancePorts, "20000-29999"), "port range to assign to instances")
}

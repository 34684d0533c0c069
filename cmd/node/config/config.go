package config

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/privatenet"
)

// Config is the configuration of one node. Its flags, its environment
// variables (PACELINE_ and the flag's name in capitals) and the keys of its
// YAML file are one schema: the flag set that [Config.Flags] fills.
type Config struct {
	Name    string
	Zone    string
	Labels  map[string]string
	DataDir string
	// BackupDir is where backup schedules may write files; "" for nowhere.
	BackupDir string
	// File is the YAML file that the settings were read from, if any.
	File string
	// Network is the machine's private network, or nil. It is not a flag.
	Network *privatenet.Network

	// Bind and PortBase give every listener its address that has none of its
	// own; see listeners.
	Bind        string
	PortBase    int
	APIAddr     string
	PeerAddr    string
	GossipAddr  string
	TrafficAddr string
	// RedisAddr is for all clients of Redis. At RedisClusterAddr are those that know Redis Cluster.
	RedisAddr        string
	RedisClusterAddr string
	implicit         []string // see IsImplicit
	Advertise        string
	PublicAPI        string
	BootstrapExpect  int
	Join             []string
	NonVoter         bool
	MaxVoters        int
	DeadNodeGrace    time.Duration
	HoldFeatureLevel int
	Profile          string
	LogStore         string

	// ClusterKeyFile holds the secret that all nodes share.
	ClusterKeyFile string
	TokenFile      string
	// AllowHosts are names that the API answers to without tokens.
	AllowHosts []string
	Insecure   bool
	// OpenAPI says who needs no token; see IsOpenTo.
	OpenAPI      string
	openNetworks []netip.Prefix
	// APICert and APIKey take the place of the certificate that the cluster gives.
	APICert string
	APIKey  string

	TrustedProxies []string
	ProxyProtocol  bool
	TrafficCert    string
	TrafficKey     string
	AccessLog      float64

	// HTTPAddr and HTTPSAddr are for services with HTTPS.
	HTTPAddr  string
	HTTPSAddr string
	// InternalAddr is the IP address at which internal services have their ports.
	InternalAddr         string
	AllowPublicInstances bool
	// KeysPort is where instances reach their durable keys, at the addresses of internal services.
	KeysPort int

	DNSAddr   string
	DNSDomain string
	DNSTTL    time.Duration

	// Added are servers that the program adds to the node.
	Added []*AddedServer
	// Manual serves the manual to the web UI. The program supplies it, so that editing a page rebuilds no node.
	Manual http.Handler

	Allow          []string
	AllowArtifacts bool
	AllowEnv       []string
	// TrustDeployers adds to the allow flags; see [Config.Allows].
	TrustDeployers  bool
	InstanceUser    string
	InstanceTasks   int
	AllowUnconfined bool
	PortableDriver  bool
	CPU             float64
	MemoryMiB       int64
	InstanceAddress string
	InstancePorts   string

	// StoreMemoryMiB limits the keys and values on this node; 0 for the default.
	StoreMemoryMiB int64

	Docker  Docker
	Webhook Webhook
	Pools   Pools

	Prometheus Prometheus

	EvaluationInterval time.Duration
	ShutdownDelay      time.Duration
	RestartGrace       *time.Duration // a pointer, so that WithDefaults keeps a 0
	PressureAfter      time.Duration  // 0 for no warnings, as in nodes that share a process
	DebugAddr          string
	LogLevel           string
	LogFormat          string

	// Version is stamped by the build; it is not a flag.
	Version string
	// Logger is where the node logs; nil means as LogLevel and LogFormat say,
	// to standard error.
	Logger *slog.Logger
	// SampleArgs is how the node's own binary is started as the sample
	// application; nil means os.Executable() and "sample".
	SampleArgs []string
}

// AddedServer is a server that a program adds to its node, beside those that
// every node has.
type AddedServer struct {
	// Flag sets the address. Use names the server, as in "its xDS server". Port
	// is the usual one, counted from the port base.
	Flag, Use string
	Port      int
	// Serve answers on a listener, which it closes, until ctx ends. It refuses
	// clients while the state is of no use, see [cluster.Cluster.Halted].
	Serve func(ctx context.Context, l net.Listener, c *cluster.Cluster, metrics prometheus.Registerer, log *slog.Logger) error
	// Addr is the address, "off" by default. The node writes the port here that it got.
	Addr string
}

// RaftDir returns the part of a data directory that belongs to the cluster.
func RaftDir(dataDir string) string { return filepath.Join(dataDir, "raft") }

package command

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// Connector makes clients of the cluster that the global flags, the environment or the saved login name.
type Connector struct {
	// Endpoints and Timeout are the values of --endpoint and --timeout.
	Endpoints []string
	Timeout   time.Duration
	token     string
	// RunningDevs returns the API addresses of the user's running `paceline dev` processes; nil for none.
	RunningDevs func() []string

	out       *output.Printer
	getenv    func(string) string
	userAgent string

	// They are set before the command connects.
	intent        Intent
	deploysFolder bool

	warned  atomic.Bool // the warning about a stale response was printed
	reached atomic.Bool // a node has accepted a request
	named   atomic.Bool // the first client was made, and its cluster named if necessary
}

// AddFlags adds --endpoint, --token and --timeout.
func (conn *Connector) AddFlags(f *pflag.FlagSet) {
	f.StringSliceVarP(&conn.Endpoints, "endpoint", "e", nil, "node address, as host:port or URL (repeatable) [PACELINE_ENDPOINTS]")
	f.StringVar(&conn.token, "token", "", "bearer token; prefer a token file [PACELINE_TOKEN, PACELINE_TOKEN_FILE]")
	f.DurationVar(&conn.Timeout, "timeout", 0,
		fmt.Sprintf("time limit for each request, including retries; if set, also how long to wait for a leader (default %s)", client.DefaultTimeout))
	_ = f.SetAnnotation("timeout", exit.FieldsAnnotation, []string{"timeout"}) // an error about a job's timeout names this flag
}

// maxTokenFile bounds the file of PACELINE_TOKEN_FILE.
const maxTokenFile = 64 << 10

// staleAfter is the age from which a response causes a warning.
const staleAfter = 5 * time.Second

// Connect checks --output, so that a mistake in it shows before any request, and connects to the cluster.
func (conn *Connector) Connect() (*client.Client, error) { return conn.ConnectWithin(conn.Timeout) }

// ConnectWithin is [Connector.Connect] with another time limit than that of --timeout.
func (conn *Connector) ConnectWithin(timeout time.Duration) (*client.Client, error) {
	if err := CheckFormat(conn.out); err != nil {
		return nil, err
	}
	return conn.newClient(conn.Endpoints, timeout)
}

// ConnectTo connects to particular nodes, as if they were given with --endpoint.
func (conn *Connector) ConnectTo(endpoints ...string) (*client.Client, error) {
	return conn.newClient(endpoints, conn.Timeout)
}

// newClient makes a client of the named nodes, or of those of the environment or the login.
func (conn *Connector) newClient(named []string, timeout time.Duration) (*client.Client, error) {
	endpoints, token, err := conn.target(named)
	if err != nil {
		return nil, err
	}
	c, err := client.New(client.Config{Endpoints: endpoints, Token: token, Timeout: timeout, UserAgent: conn.userAgent, Observe: conn.observe})
	if err != nil {
		return nil, err
	}

	isOfLogin := len(endpoints) > 0 && len(named) == 0 && !conn.HasNamedEndpoints()
	if err := conn.confirmCluster(c.Endpoints(), isOfLogin); err != nil {
		return nil, err
	}
	return c, nil
}

// DescribeCluster returns the address of a cluster, or "" for a local one. That of a saved login is never local: it may be
// behind a tunnel, and nothing in the terminal shows it.
func DescribeCluster(urls []string, isOfLogin bool) string {
	if isOfLogin {
		return urls[0] + ", from your saved login"
	}

	for _, text := range urls {
		u, err := url.Parse(text)
		if err != nil || (u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback()) {
			return text
		}
	}
	return ""
}

// HasNamedEndpoints reports whether the user has named nodes, with --endpoint or PACELINE_ENDPOINTS.
func (conn *Connector) HasNamedEndpoints() bool {
	return len(conn.Endpoints) > 0 || conn.getenv("PACELINE_ENDPOINTS") != ""
}

// SkipStaleWarning turns off the warning about old responses, for a command whose output reports their age itself.
func (conn *Connector) SkipStaleWarning() { conn.warned.Store(true) }

// observe records that a node has accepted a request, and warns once if a response comes from a node that is behind.
func (conn *Connector) observe(m client.Meta) {
	if m.Status < http.StatusBadRequest {
		conn.reached.Store(true)
	}
	if m.Stale > staleAfter && conn.warned.CompareAndSwap(false, true) {
		conn.out.Notef("warning: node %s has not heard from a leader for %s; this output may be stale", m.ServedBy, m.Stale.Round(time.Second))
	}
}

// Token returns the token of --token, PACELINE_TOKEN or PACELINE_TOKEN_FILE, in this order; "" if there is none.
// Each instance gets a PACELINE_TOKEN from its node, so a token of that kind comes after the file.
func (conn *Connector) Token() (string, error) {
	if conn.token != "" {
		return conn.token, nil
	}

	variable, path := conn.getenv("PACELINE_TOKEN"), conn.getenv("PACELINE_TOKEN_FILE")
	isSetByUser := variable != "" && !fsm.IsInstanceToken(variable)
	if isSetByUser || path == "" {
		return variable, nil
	}

	b, err := textfile.ReadKeyFile(path, maxTokenFile)
	if err != nil {
		return "", exit.Usagef("cannot read PACELINE_TOKEN_FILE: %v", err)
	}
	token := strings.TrimSpace(string(b))
	if strings.ContainsAny(token, " \t\r\n:") {
		return "", exit.Usagef("PACELINE_TOKEN_FILE %s must contain a single token and nothing else; role:token lines belong in a node's --token-file", path)
	}
	return token, nil
}

// Strong makes a read see every write that was acknowledged before it, also on a node that is behind.
var Strong = client.WithConsistency(client.Strong)

// IgnoreNotFound returns nil in place of an error that says that a resource does not exist.
func IgnoreNotFound(err error) error {
	if client.CodeOf(err) == fsm.NotFound {
		return nil
	}
	return err
}

// Assignment matches the start of NAME=VALUE.
var Assignment = regexp.MustCompile(`^([\w.-]+)=`)

// CheckEndpoint refuses an environment variable that was given with -e, as for Docker. The error omits its value,
// which may be a secret.
func CheckEndpoint(endpoint string) error {
	match := Assignment.FindStringSubmatch(endpoint)
	if match == nil {
		return nil
	}
	return exit.Usagef("-e is short for --endpoint, and %s=... is not a node address", match[1]).
		WithHint(fmt.Sprintf("to set an environment variable, use --env %s=VALUE with deploy or template", match[1]))
}

// target returns the nodes to ask and the token to send. Flags and environment variables take precedence over the
// saved login. Without any endpoint, the client uses the node on this machine.
func (conn *Connector) target(named []string) (endpoints []string, token string, err error) {
	for _, endpoint := range named {
		if err := CheckEndpoint(endpoint); err != nil {
			return nil, "", err
		}
	}

	endpoints = named
	if len(endpoints) == 0 {
		endpoints = strings.FieldsFunc(conn.getenv("PACELINE_ENDPOINTS"), func(r rune) bool { return r == ',' || r == ' ' })
	}
	token, err = conn.Token()
	if err != nil {
		return nil, "", err
	}
	saved, err := conn.savedLogin()
	if err != nil {
		return nil, "", err
	}

	if len(endpoints) == 0 {
		endpoints = saved.Endpoints
	}
	// The saved token is never sent to a node outside its login.
	isForeign := func(endpoint string) bool {
		return !slices.ContainsFunc(saved.Endpoints, func(e string) bool { return HostOf(e) == HostOf(endpoint) })
	}
	if token == "" && !slices.ContainsFunc(endpoints, isForeign) {
		token = saved.Token
	}
	return endpoints, token, nil
}

// HostOf returns an endpoint without its scheme.
func HostOf(endpoint string) string {
	if _, host, found := strings.Cut(endpoint, "://"); found {
		return host
	}
	return endpoint
}

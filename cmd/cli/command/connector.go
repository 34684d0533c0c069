package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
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
	"github.com/pacelinehq/paceline/cmd/cli/logins"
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
	cluster   clusterFlag
	// RunningDevs returns the API addresses of the user's running `paceline dev` processes; nil for none.
	RunningDevs func() []string

	out       *output.Printer
	getenv    func(string) string
	userAgent string

	// They are set before the command connects.
	intent        Intent
	deploysFolder bool

	// connected is the login of the command's clients, with the token that they send. It is nil before the first, or without a login.
	connected atomic.Pointer[logins.Login]

	warned  atomic.Bool // the warning about a stale response was printed
	reached atomic.Bool // a node has accepted a request
	named   atomic.Bool // the first client was made, and its cluster named if necessary
}

// AddFlags adds --cluster, --endpoint, --token and --timeout.
func (conn *Connector) AddFlags(f *pflag.FlagSet) {
	f.Var(&conn.cluster, "cluster", "name of the cluster, if you are logged in to several [PACELINE_CLUSTER]")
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

	for _, endpoint := range conn.Endpoints {
		if err := CheckEndpoint(endpoint); err != nil {
			return nil, err
		}
	}

	login, err := conn.Login()
	if err != nil {
		return nil, err
	}
	if login == nil {
		return conn.connectToNodes(conn.namedEndpoints(), timeout)
	}

	token, err := conn.Token()
	if err != nil {
		return nil, err
	}
	login.Token = cmp.Or(token, login.Token)
	if err := conn.confirmCluster(login.URLs(), login); err != nil {
		return nil, err
	}

	conn.connected.Store(login)
	return conn.connectLogin(context.Background(), login, timeout)
}

// ConnectLogin connects with a login that need not be saved. It ignores the flags and variables that choose a cluster or a token.
func (conn *Connector) ConnectLogin(ctx context.Context, login *logins.Login) (*client.Client, error) {
	return conn.connectLogin(ctx, login, conn.Timeout)
}

func (conn *Connector) connectLogin(ctx context.Context, login *logins.Login, timeout time.Duration) (*client.Client, error) {
	if len(login.Machines) == 0 {
		return conn.newClient(login, login.Endpoints, timeout)
	}

	isCompleting := conn.intent == 0
	mayAsk := !isCompleting && output.IsTerminal(conn.out.Stderr)
	urls, failures, err := login.Reach(ctx, cmp.Or(timeout, client.DefaultTimeout), mayAsk)
	if err != nil {
		return nil, err
	}

	if !isCompleting && len(failures) > 0 {
		conn.out.Notef("note: using another machine, after %s", failures[0].Error())
	}
	return conn.newClient(login, urls, timeout)
}

// ConnectTo connects to particular nodes of the cluster that the command has connected to.
func (conn *Connector) ConnectTo(endpoints ...string) (*client.Client, error) {
	login := conn.connected.Load()
	if login != nil && isWithin(endpoints, login.URLs()) {
		return conn.newClient(login, endpoints, conn.Timeout)
	}
	if login != nil && len(login.Machines) > 0 {
		return nil, errors.New("the login reaches nodes only through SSH")
	}
	return conn.connectToNodes(endpoints, conn.Timeout)
}

// connectToNodes makes a client of named nodes, or without any of the node on this machine. It sends the token of the default
// login only to that login's nodes, and never that of a named login: the private addresses of two clusters may be the same.
func (conn *Connector) connectToNodes(endpoints []string, timeout time.Duration) (*client.Client, error) {
	token, err := conn.Token()
	if err != nil {
		return nil, err
	}

	saved, err := conn.Logins().Get(logins.Default)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if token == "" && saved != nil && isWithin(endpoints, saved.Endpoints) {
		token = saved.Token
	}

	c, err := conn.newClient(&logins.Login{Token: token}, endpoints, timeout)
	if err != nil {
		return nil, err
	}
	if err := conn.confirmCluster(c.Endpoints(), nil); err != nil {
		return nil, err
	}
	return c, nil
}

// isWithin reports whether each endpoint is among others, whatever its scheme.
func isWithin(endpoints, others []string) bool {
	isForeign := func(endpoint string) bool {
		return !slices.ContainsFunc(others, func(other string) bool { return HostOf(other) == HostOf(endpoint) })
	}
	return !slices.ContainsFunc(endpoints, isForeign)
}

// newClient makes a client of some endpoints, with the token and the tunnels of a login.
func (conn *Connector) newClient(login *logins.Login, endpoints []string, timeout time.Duration) (*client.Client, error) {
	cfg := client.Config{Endpoints: endpoints, Token: login.Token, Timeout: timeout, UserAgent: conn.userAgent, Observe: conn.observe}
	if len(login.Machines) > 0 {
		cfg.Dial = login.Dial
	}
	return client.New(cfg)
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

// HostOf returns an endpoint without its scheme.
func HostOf(endpoint string) string {
	if _, host, found := strings.Cut(endpoint, "://"); found {
		return host
	}
	return endpoint
}

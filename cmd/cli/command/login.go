package command

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/fileowner"
)

// LoginFile returns the path of the default login of an environment.
func LoginFile(getenv func(string) string) (string, error) {
	return logins.StoreOf(getenv).Path(logins.Default)
}

// LogIn checks a token at a node, and saves it with the endpoints of the node's cluster. The login is the default one, unless the
// user has named the cluster.
func (conn *Connector) LogIn(ctx context.Context, endpoint, token string) (*logins.Login, error) {
	if !strings.Contains(endpoint, "://") {
		endpoint = "https://" + endpoint
	}

	login := &logins.Login{Name: cmp.Or(conn.NamedCluster(), logins.Default), Token: token}
	st, err := conn.identify(ctx, login, []string{endpoint})
	if err != nil {
		return nil, err
	}

	login.Endpoints = endpointsOf(endpoint, st)
	return login, conn.Logins().Save(login)
}

// LogInThrough checks a token through SSH, and saves it under the cluster's name. It tries each machine, so that ssh can ask about each
// host key, but only one must respond.
func (conn *Connector) LogInThrough(ctx context.Context, machines []logins.Machine, token string) (*logins.Login, error) {
	login := &logins.Login{Name: conn.NamedCluster(), Token: token, Machines: machines}
	if err := cmp.Or(login.CheckToken(), login.Check()); err != nil {
		return nil, err
	}

	var urls []string
	var failures []error
	for _, m := range machines {
		if err := login.Probe(ctx, m, output.IsTerminal(conn.out.Stderr)); err != nil {
			failures = append(failures, err)
		} else {
			urls = append(urls, m.Endpoint())
		}
	}
	if len(urls) == 0 {
		return nil, login.Unreachable(failures)
	}
	for _, failure := range failures {
		conn.out.Notef("warning: %s", failure.Error())
	}

	if _, err := conn.identify(ctx, login, urls); err != nil {
		return nil, err
	}
	return login, conn.Logins().Save(login)
}

// identify gives a new login the ID of its cluster, and the cluster's name if it has none. It refuses a name that is not the cluster's.
func (conn *Connector) identify(ctx context.Context, login *logins.Login, urls []string) (*client.ClusterStatus, error) {
	c, err := conn.newClient(login, urls, conn.Timeout)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	st, err := c.Cluster(ctx) // a stale read lets the user log in to a cluster that has lost its quorum
	if err != nil {
		return nil, err
	}
	login.Cluster = st.ID

	isDefault := login.Name == logins.Default && len(login.Machines) == 0
	switch {
	case isDefault:
		return st, nil
	case st.Name == "":
		return nil, exit.Usagef("this cluster has no name, which this login needs").WithHint("on one of its machines, run: paceline cluster rename NAME")
	case login.Name != "" && login.Name != st.Name:
		return nil, exit.Usagef("this cluster is named %s, not %s", st.Name, login.Name).WithHint("check the address, and --cluster or PACELINE_CLUSTER")
	}

	login.Name = st.Name
	return st, nil
}

// endpointsOf returns the endpoints to save for a login at base: base itself, and the cluster's other nodes. If base is not
// a node's own address, it may be a load balancer, and stays the only endpoint.
func endpointsOf(base string, st *client.ClusterStatus) []string {
	u, err := url.Parse(base)
	if err != nil || !slices.ContainsFunc(st.Members, func(m client.Member) bool { return m.API == u.Host }) {
		return []string{base}
	}
	list := []string{base}
	for _, m := range st.Members {
		if m.API != "" && m.API != u.Host {
			list = append(list, u.Scheme+"://"+m.API)
		}
	}
	return list
}

// LoggedIn reports whether the user has a login, so that commands do not go to this machine when no node is named.
func LoggedIn(getenv func(string) string) bool {
	names, _ := logins.StoreOf(getenv).Names() // a command that connects reports the error
	return len(names) > 0
}

const (
	// refreshTime is how long a command may take to update the nodes of a login.
	refreshTime = time.Second
	// refreshEvery is how often most commands do so.
	refreshEvery = time.Minute
	// maxLoginEndpoints is as many as a client accepts.
	maxLoginEndpoints = 64
)

// usedLogin returns the login, if both the endpoints and the token of this command come from it; otherwise nil.
func (conn *Connector) usedLogin() *logins.Login {
	token, err := conn.Token()
	if err != nil || token != "" {
		return nil
	}
	return conn.connected.Load()
}

// refreshLogin saves the cluster's current nodes in the login, at most once per [refreshEvery]. The file's modification time records
// the last attempt. Verbs of `paceline node` always refresh, because they may change the members. It changes only a login
// that trusts nothing but the cluster's CA; see [IsPinned].
func (conn *Connector) refreshLogin(ctx context.Context, cmd *cobra.Command, c *client.Client) {
	login := conn.usedLogin()
	if login == nil || !conn.reached.Load() || !IsPinned(login.Credentials) || !slices.Equal(c.Endpoints(), login.Endpoints) {
		return
	}

	path, modified, err := conn.statLogin(login.Name)
	isRecent := conn.out.Now().Sub(modified).Abs() < refreshEvery
	isAboutNodes := cmd.HasParent() && cmd.Parent().Name() == "node"
	if err != nil || (isRecent && !isAboutNodes) {
		return
	}

	conn.saveEndpoints(ctx, c, login, path)
	_ = os.Chtimes(path, time.Time{}, conn.out.Now()) // the file may be read-only, and still works
}

// statLogin returns the file of the login, behind any symbolic link, and its modification time. It refuses
// the file of another user, as under sudo: after a refresh, that user could no longer read it.
func (conn *Connector) statLogin(name string) (path string, modified time.Time, err error) {
	link, err := conn.Logins().Path(name)
	if err != nil {
		return "", modified, err
	}
	path, err = filepath.EvalSymlinks(link)
	if err != nil {
		return "", modified, err
	}

	info, err := os.Stat(path)
	if err != nil {
		return "", modified, err
	}

	uid, _, hasOwner := fileowner.Of(info)
	if hasOwner && uid != os.Geteuid() {
		return "", modified, errors.New("the login belongs to another user")
	}
	return path, info.ModTime(), nil
}

// saveEndpoints asks for the cluster's members, and writes the login to path if they have changed.
func (conn *Connector) saveEndpoints(ctx context.Context, c *client.Client, login *logins.Login, path string) {
	ctx, cancel := context.WithTimeout(ctx, refreshTime)
	defer cancel()
	st, err := c.Cluster(ctx, client.Once())
	if err != nil {
		return
	}

	next := *login
	next.Endpoints = CurrentEndpoints(login.Credentials, st)
	if slices.Equal(next.Endpoints, login.Endpoints) {
		return
	}

	// The user may have logged out, or in to another cluster, during the request.
	onDisk, err := conn.Logins().Get(login.Name)
	if err != nil || !reflect.DeepEqual(onDisk, login) {
		return
	}
	_ = next.SaveAt(path) // a later command tries again
}

// IsPinned reports whether a login trusts only the cluster's own CA. That needs a token which identifies the CA, and
// IP addresses as endpoints: at a host name, the client also accepts a publicly trusted certificate.
func IsPinned(login client.Credentials) bool {
	unpinned := func(endpoint string) bool { return !pinnedAddr(endpoint).IsValid() }
	return fsm.TokenMark(login.Token) != nil && !slices.ContainsFunc(login.Endpoints, unpinned)
}

// pinnedAddr returns the IP address of an endpoint of the form https://IP:PORT, else the zero value.
func pinnedAddr(endpoint string) netip.Addr {
	host, secure := strings.CutPrefix(endpoint, "https://")
	addr, err := netip.ParseAddrPort(host)
	if !secure || err != nil {
		return netip.Addr{}
	}
	return addr.Addr()
}

// CurrentEndpoints adds the cluster's new members to the endpoints of a login, and drops removed ones. It changes
// nothing without a leader, for another cluster, or if no endpoint is a member, as with a load balancer.
func CurrentEndpoints(login client.Credentials, st *client.ClusterStatus) []string {
	if st.Leader == "" || (login.Cluster != "" && login.Cluster != st.ID) {
		return login.Endpoints
	}

	local := pinnedAddr(login.Endpoints[0]).IsLoopback() // only then can this machine reach members on loopback
	var members []string
	hasAllAddresses := true
	for _, m := range st.Members {
		hasAllAddresses = hasAllAddresses && m.API != ""
		addr := pinnedAddr("https://" + m.API)
		if addr.IsValid() && !addr.IsUnspecified() && (local || !addr.IsLoopback()) {
			members = append(members, "https://"+m.API)
		}
	}

	isMember := func(endpoint string) bool { return slices.Contains(members, endpoint) }
	if !slices.ContainsFunc(login.Endpoints, isMember) {
		return login.Endpoints
	}

	list := slices.Clone(login.Endpoints)
	if hasAllAddresses { // otherwise an unmatched endpoint may be the member without an address
		list = slices.DeleteFunc(list, func(endpoint string) bool { return !isMember(endpoint) })
	}
	for _, endpoint := range members {
		if !slices.Contains(list, endpoint) && len(list) < maxLoginEndpoints {
			list = append(list, endpoint)
		}
	}
	return list
}

// explainLogin adds the hint to log in again to an error that says that the cluster has rejected the saved token.
func (conn *Connector) explainLogin(err error) error {
	p, is := errors.AsType[*client.Problem](err)
	if !is || p.Code != fsm.Unauthorized {
		return err
	}

	login := conn.usedLogin()
	switch {
	case login == nil:
	case login.HasNodes():
		p.Hint = "to get a new token, run: " + login.Command()
	default:
		p.Hint = "create a new token with `paceline token create NAME` on a node, and log in again: " + login.Command()
	}
	return err
}

package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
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
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/fileowner"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

// LoginFile returns the path of the file in which `paceline login` saves the endpoints and the token.
func (conn *Connector) LoginFile() (string, error) { return LoginFile(conn.getenv) }

// LoginFile is [Connector.LoginFile] for an environment.
func LoginFile(getenv func(string) string) (string, error) {
	if path := getenv("PACELINE_LOGIN_FILE"); path != "" {
		return path, nil
	}
	dir, err := os.UserConfigDir()
	return filepath.Join(dir, "paceline", "login.json"), err
}

// savedLogin returns the saved login, which is empty if the user has not logged in.
func (conn *Connector) savedLogin() (client.Credentials, error) {
	path, err := conn.LoginFile()
	if err != nil {
		return client.Credentials{}, nil // there is no home directory
	}
	c, err := client.ReadCredentials(path)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return c, exit.Usagef("cannot read %s: %v; run `paceline logout` to remove it", path, err)
	}
	return c, nil
}

// LogIn checks a token at a node, and saves it with the endpoints of the node's cluster for later commands.
func (conn *Connector) LogIn(ctx context.Context, endpoint, token string) (*client.Credentials, error) {
	if !strings.Contains(endpoint, "://") {
		endpoint = "https://" + endpoint
	}
	c, err := client.New(client.Config{Endpoints: []string{endpoint}, Token: token, Timeout: conn.Timeout, UserAgent: conn.userAgent})
	if err != nil {
		return nil, err
	}
	defer c.Close()

	st, err := c.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	path, err := conn.LoginFile()
	if err != nil {
		return nil, err
	}
	saved := client.Credentials{Endpoints: endpointsOf(endpoint, st), Token: token, Cluster: st.ID}
	return &saved, writePrivate(path, saved)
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

// writePrivate writes a value as JSON to a file that only the user may read.
func writePrivate(path string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := userfile.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return exit.AsWriteFailure(userfile.Write(path, userfile.Login, append(b, '\n')))
}

// LoggedIn reports whether commands go to the cluster of `paceline login` when no node is named.
func LoggedIn(getenv func(string) string) bool {
	saved, err := (&Connector{getenv: getenv}).savedLogin()
	return err == nil && len(saved.Endpoints) > 0
}

const (
	// refreshTime is how long a command may take to update the nodes of a login.
	refreshTime = time.Second
	// refreshEvery is how often most commands do so.
	refreshEvery = time.Minute
	// maxLoginEndpoints is as many as a client accepts.
	maxLoginEndpoints = 64
)

// usedLogin returns the login, if both the endpoints and the token of this command come from it.
func (conn *Connector) usedLogin() (login client.Credentials, used bool) {
	token, err := conn.Token()
	if err != nil || token != "" || conn.HasNamedEndpoints() {
		return login, false
	}

	login, err = conn.savedLogin()
	return login, err == nil && len(login.Endpoints) > 0
}

// refreshLogin saves the cluster's current nodes in the login, at most once per [refreshEvery]. The file's modification time records
// the last attempt. Verbs of `paceline node` always refresh, because they may change the members. It changes only a login
// that trusts nothing but the cluster's CA; see [IsPinned].
func (conn *Connector) refreshLogin(ctx context.Context, cmd *cobra.Command, c *client.Client) {
	login, used := conn.usedLogin()
	if !used || !conn.reached.Load() || !IsPinned(login) || !slices.Equal(c.Endpoints(), login.Endpoints) {
		return
	}

	path, modified, err := conn.statLogin()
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
func (conn *Connector) statLogin() (path string, modified time.Time, err error) {
	link, err := conn.LoginFile()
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
func (conn *Connector) saveEndpoints(ctx context.Context, c *client.Client, login client.Credentials, path string) {
	ctx, cancel := context.WithTimeout(ctx, refreshTime)
	defer cancel()
	st, err := c.Cluster(ctx, client.Once())
	if err != nil {
		return
	}

	next := login
	next.Endpoints = CurrentEndpoints(login, st)
	if slices.Equal(next.Endpoints, login.Endpoints) {
		return
	}

	// The user may have logged out, or in to another cluster, during the request.
	onDisk, err := conn.savedLogin()
	if err != nil || !reflect.DeepEqual(onDisk, login) {
		return
	}
	_ = writePrivate(path, next) // a later command tries again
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

	if login, used := conn.usedLogin(); used {
		p.Hint = fmt.Sprintf("create a new token with `paceline token create NAME` on a node, and log in again: paceline login %s", login.Endpoints[0])
	}
	return err
}

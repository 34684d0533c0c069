package cli

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/fileowner"
)

const (
	// refreshTime is how long a command may take to update the nodes of a login.
	refreshTime = time.Second
	// refreshEvery is how often most commands do so.
	refreshEvery = time.Minute
	// maxLoginEndpoints is as many as a client accepts.
	maxLoginEndpoints = 64
)

// usedLogin returns the login, if both the endpoints and the token of this command come from it.
func (a *app) usedLogin() (in client.Credentials, used bool) {
	token, err := a.bearer()
	if err != nil || token != "" || len(a.endpoints) > 0 || a.Env("PACELINE_ENDPOINTS") != "" {
		return in, false
	}

	in, err = a.login()
	return in, err == nil && len(in.Endpoints) > 0
}

// refreshLogin saves the cluster's current nodes in the login, at most once per [refreshEvery]. Commands
// about nodes always do, because members change around them. The file's modification time is the last attempt.
func (a *app) refreshLogin(ctx context.Context, cmd *cobra.Command, c *client.Client) {
	in, used := a.usedLogin()
	if !used || !a.reached.Load() || !isPinned(in) || !slices.Equal(c.Endpoints(), in.Endpoints) {
		return
	}

	path, modified, err := a.statLogin()
	isRecent := a.Now().Sub(modified).Abs() < refreshEvery
	isAboutNodes := cmd.HasParent() && cmd.Parent().Name() == "node"
	if err != nil || (isRecent && !isAboutNodes) {
		return
	}

	a.saveEndpoints(ctx, c, in, path)
	_ = os.Chtimes(path, time.Time{}, a.Now()) // the file may be read-only, and still works
}

// statLogin returns the file of the login, behind any symbolic link, and its modification time. It refuses
// the file of another user, as under sudo: after a refresh, that user could no longer read it.
func (a *app) statLogin() (path string, modified time.Time, err error) {
	link, err := a.loginFile()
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
func (a *app) saveEndpoints(ctx context.Context, c *client.Client, in client.Credentials, path string) {
	ctx, cancel := context.WithTimeout(ctx, refreshTime)
	defer cancel()
	st, err := c.Cluster(ctx, client.Once())
	if err != nil {
		return
	}

	next := in
	next.Endpoints = currentEndpoints(in, st)
	if slices.Equal(next.Endpoints, in.Endpoints) {
		return
	}

	// The user may have logged out, or in to another cluster, during the request.
	now, err := a.login()
	if err != nil || !reflect.DeepEqual(now, in) {
		return
	}
	_ = writePrivate(path, next) // a later command tries again
}

// isPinned reports whether only servers with a certificate from the cluster's CA can respond to a
// login. At a host name, the client also accepts a publicly trusted one.
func isPinned(in client.Credentials) bool {
	unpinned := func(endpoint string) bool { return !pinnedAddr(endpoint).IsValid() }
	return fsm.TokenMark(in.Token) != nil && !slices.ContainsFunc(in.Endpoints, unpinned)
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

// currentEndpoints returns the endpoints of a login with new members and without removed ones. A
// login to a load balancer stays as it is.
func currentEndpoints(in client.Credentials, st *client.ClusterStatus) []string {
	if st.Leader == "" || (in.Cluster != "" && in.Cluster != st.ID) {
		return in.Endpoints
	}

	local := pinnedAddr(in.Endpoints[0]).IsLoopback()
	var members []string
	complete := true
	for _, m := range st.Members {
		complete = complete && m.API != ""
		addr := pinnedAddr("https://" + m.API)
		if addr.IsValid() && !addr.IsUnspecified() && (local || !addr.IsLoopback()) {
			members = append(members, "https://"+m.API)
		}
	}

	isMember := func(endpoint string) bool { return slices.Contains(members, endpoint) }
	if !slices.ContainsFunc(in.Endpoints, isMember) {
		return in.Endpoints
	}

	list := slices.Clone(in.Endpoints)
	if complete { // otherwise any of them may be the member whose address is not known
		list = slices.DeleteFunc(list, func(endpoint string) bool { return !isMember(endpoint) })
	}
	for _, endpoint := range members {
		if !slices.Contains(list, endpoint) && len(list) < maxLoginEndpoints {
			list = append(list, endpoint)
		}
	}
	return list
}

// explainLogin says to log in again when the cluster rejects the saved token.
func (a *app) explainLogin(err error) error {
	p, is := errors.AsType[*client.Problem](err)
	if !is || p.Code != fsm.Unauthorized {
		return err
	}

	if in, used := a.usedLogin(); used {
		p.Hint = fmt.Sprintf("create a new token with `paceline token create NAME` on a node, and log in again: paceline login %s", in.Endpoints[0])
	}
	return err
}

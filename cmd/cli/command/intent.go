package command

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
)

// Intent is what a command does to its cluster. It decides whether the command names that cluster on standard error, and
// whether it may use the saved login while `paceline dev` runs, when its user could mean either. The zero value, which
// completion has, prints and refuses nothing.
type Intent int

const (
	// Reads names the login's cluster while dev runs.
	Reads Intent = iota + 1
	// Inspects names any cluster that is not local. It is for a command that can change something, but does not this time.
	Inspects
	// Changes names any cluster that is not local, and does not use the login while dev runs.
	Changes
	// ChangesQuietly is [Changes] without naming the cluster.
	ChangesQuietly
)

// Intend declares the intent of the command that is about to connect.
func (conn *Connector) Intend(intent Intent) { conn.intent = intent }

// DeployFolder makes the command name even a local cluster, and use the login while dev runs: dev runs a folder by itself.
func (conn *Connector) DeployFolder() { conn.deploysFolder = true }

// ConfirmLogin applies the command's [Intent] to a login that the command uses before it connects.
func (conn *Connector) ConfirmLogin(login *logins.Login) error {
	return conn.confirmCluster(login.URLs(), login)
}

// confirmCluster applies the command's [Intent] to the endpoints of a new client. login is nil unless it has chosen them.
func (conn *Connector) confirmCluster(urls []string, login *logins.Login) error {
	var devs []string
	isImplicit := login != nil && conn.NamedCluster() == ""
	if isImplicit && conn.intent != 0 && !conn.deploysFolder {
		devs = conn.devsOtherThan(urls)
	}

	name, choice := DescribeCluster(urls, login != nil), "--endpoint "+urls[0]+"; or set PACELINE_ENDPOINTS to either"
	if name != "" {
		name = "the cluster at " + name
	}
	if login != nil && login.Name != logins.Default {
		name, choice = "cluster "+login.Name, "--cluster "+login.Name
	}

	isChange := conn.intent == Changes || conn.intent == ChangesQuietly
	if isChange && len(devs) > 0 {
		return exit.Usagef("paceline dev is running and you are logged in to another cluster, so this command must name its cluster").
			WithHint(fmt.Sprintf("for dev, add %s; for the cluster of your login, add %s", endpointFlags(devs), choice))
	}

	if conn.named.Swap(true) {
		return nil
	}

	switch {
	case len(devs) > 0:
		conn.out.Notef("using %s; for paceline dev, add %s", name, endpointFlags(devs))
	case name == "" && conn.deploysFolder:
		conn.out.Notef("using the cluster at %s", urls[0])
	case name != "" && (conn.intent == Changes || conn.intent == Inspects):
		conn.out.Notef("using %s", name)
	}
	return nil
}

// devsOtherThan returns the addresses of the running devs that are not among some endpoints.
func (conn *Connector) devsOtherThan(urls []string) []string {
	if conn.RunningDevs == nil {
		return nil
	}

	return slices.DeleteFunc(conn.RunningDevs(), func(dev string) bool {
		return slices.ContainsFunc(urls, func(url string) bool { return strings.Replace(HostOf(url), "localhost:", "127.0.0.1:", 1) == dev })
	})
}

// endpointFlags offers a choice among addresses.
func endpointFlags(addresses []string) string {
	return "--endpoint " + strings.Join(addresses, " or --endpoint ")
}

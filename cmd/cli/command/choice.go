package command

import (
	"errors"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
)

// clusterFlag is the value of --cluster. It refuses an empty name: an unset variable in a script must not choose another cluster.
type clusterFlag string

// Set implements [pflag.Value].
func (f *clusterFlag) Set(name string) error {
	switch {
	case name == "":
		return errors.New("the name is empty")
	case *f != "" && string(*f) != name:
		return errors.New("a command can have only one cluster")
	}
	*f = clusterFlag(name)
	return nil
}

// String implements [pflag.Value].
func (f *clusterFlag) String() string { return string(*f) }

// Type implements [pflag.Value].
func (*clusterFlag) Type() string { return "string" }

// clusterID matches the ID of a cluster, which a node gives to a pool's provider as PACELINE_CLUSTER. A name has no capitals.
var clusterID = regexp.MustCompile(`^[0-9A-Z]{26}$`)

// NamedCluster returns the name in --cluster or PACELINE_CLUSTER, or "". Flags come before variables, so --endpoint hides the variable.
func (conn *Connector) NamedCluster() string {
	variable := conn.getenv("PACELINE_CLUSTER")
	if conn.cluster != "" || len(conn.Endpoints) > 0 || clusterID.MatchString(variable) {
		return string(conn.cluster)
	}
	return variable
}

// namedEndpoints returns the nodes of --endpoint or PACELINE_ENDPOINTS. Flags come before variables, so --cluster hides the variable.
func (conn *Connector) namedEndpoints() []string {
	if len(conn.Endpoints) > 0 || conn.cluster != "" {
		return conn.Endpoints
	}
	return strings.FieldsFunc(conn.getenv("PACELINE_ENDPOINTS"), func(r rune) bool { return r == ',' || r == ' ' })
}

// HasNamedEndpoints reports whether the user has named nodes, with --endpoint or PACELINE_ENDPOINTS.
func (conn *Connector) HasNamedEndpoints() bool { return len(conn.namedEndpoints()) > 0 }

// Logins returns the store of the user's logins.
func (conn *Connector) Logins() logins.Store { return logins.StoreOf(conn.getenv) }

// LoginName returns the name that the user has given, or else that of the only login; "" if there is none. It refuses to choose
// among several.
func (conn *Connector) LoginName() (string, error) {
	if name := conn.NamedCluster(); name != "" {
		return name, nil
	}

	names, err := conn.Logins().Names()
	switch {
	case err != nil || len(names) == 0:
		return "", err
	case len(names) > 1:
		return "", exit.Usagef("you are logged in to several clusters, so this command must name one: %s", strings.Join(names, ", ")).
			WithHint("add --cluster NAME, or set PACELINE_CLUSTER")
	}
	return names[0], nil
}

// Login returns the login that chooses the command's cluster. It is nil if the user has named nodes, or has not logged in.
func (conn *Connector) Login() (*logins.Login, error) {
	if conn.HasNamedEndpoints() {
		return nil, conn.checkOneChoice()
	}

	name, err := conn.LoginName()
	if err != nil || name == "" {
		return nil, err
	}

	login, err := conn.Logins().Get(name)
	isEmpty := err == nil && len(login.URLs()) == 0
	if isEmpty || errors.Is(err, fs.ErrNotExist) {
		return nil, conn.errNoLogin(name)
	}
	return login, err
}

// checkOneChoice refuses a cluster's name beside named nodes, which may be those of another cluster.
func (conn *Connector) checkOneChoice() error {
	switch {
	case conn.NamedCluster() == "":
		return nil
	case conn.cluster != "":
		return exit.Usagef("--cluster and --endpoint both choose a cluster; use one of them")
	}
	return exit.Usagef("PACELINE_CLUSTER and PACELINE_ENDPOINTS both choose a cluster").WithHint("unset one of them, or add --cluster or --endpoint")
}

// CheckHasLogin refuses the name of a login that does not exist. "" passes.
func (conn *Connector) CheckHasLogin(name string) error {
	names, err := conn.Logins().Names()
	if err != nil || name == "" || slices.Contains(names, name) {
		return err
	}
	return conn.errNoLogin(name)
}

func (conn *Connector) errNoLogin(name string) error {
	hint := "log in with paceline login ssh://USER@HOST, or paceline login URL --cluster " + name
	names, _ := conn.Logins().Names() // they only improve the hint
	if len(names) > 0 && !slices.Contains(names, name) {
		hint = "your logins are: " + strings.Join(names, ", ") + "; or " + hint
	}
	return exit.Usagef("you are not logged in to a cluster named %s", name).WithHint(hint)
}

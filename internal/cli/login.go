package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/charmbracelet/x/term"
	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// loginFile is where `paceline login` keeps how the cluster is reached.
func (a *app) loginFile() (string, error) {
	if path := a.Env("PACELINE_LOGIN_FILE"); path != "" {
		return path, nil
	}
	dir, err := os.UserConfigDir()
	return filepath.Join(dir, "paceline", "login.json"), err
}

// login returns what the user has logged in to; nothing if he has not.
func (a *app) login() (client.Credentials, error) {
	path, err := a.loginFile()
	if err != nil {
		return client.Credentials{}, nil // there is no home directory
	}
	c, err := client.ReadCredentials(path)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return c, usagef("cannot read %s: %v; run `paceline logout` to remove it", path, err)
	}
	return c, nil
}

// LoggedIn reports whether commands go to the cluster of `paceline login` when no node is
// named.
func LoggedIn(env func(string) string) bool {
	c, err := (&app{Options: Options{Env: env}}).login()
	return err == nil && len(c.Endpoints) > 0
}

func loginCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "login URL", Short: "Log in to a cluster with a token",
		Long: `Log in to a cluster from this machine. The command prompts for a token; create one by running
"paceline token create" on a node. Later commands use this cluster unless --endpoint or PACELINE_ENDPOINTS is set.
You do not need to verify a certificate: the token identifies its cluster. If you log in to a node's
IP address, later commands keep the list of nodes up to date, and fail over between them.`,
		Example: indent("paceline login https://10.0.0.1:7700\npaceline login https://10.0.0.1:7700 < token-file"),
		Args:    exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			token, err := a.bearer()
			if token == "" && err == nil {
				token, err = a.ask("token: ")
				token = strings.TrimSpace(token)
			}
			if err != nil {
				return err
			}
			base := args[0]
			if !strings.Contains(base, "://") {
				base = "https://" + base
			}
			c, err := client.New(client.Config{Endpoints: []string{base}, Token: token, Timeout: a.timeout, UserAgent: "paceline-cli/" + a.Version})
			if err != nil {
				return err
			}
			defer c.Close()
			st, err := c.Cluster(cmd.Context())
			if err != nil {
				return err
			}
			kept := client.Credentials{Endpoints: endpointsOf(base, st), Token: token, Cluster: st.ID}
			path, err := a.loginFile()
			if err == nil {
				err = writePrivate(path, kept)
			}
			if err != nil {
				return err
			}
			return a.said("logged in to cluster %s (%s)", st.ID, format.Count(len(kept.Endpoints), "endpoint"))
		},
	}
}

// endpointsOf returns the nodes of a cluster, the one that was named first. Whoever names
// a balancer stays with it.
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

// ask reads a secret: exactly and without an echo from a terminal, else a token from the first line.
func (a *app) ask(prompt string) (string, error) {
	if f, is := a.In.(*os.File); is && term.IsTerminal(f.Fd()) {
		_, _ = fmt.Fprint(a.Err, prompt)
		b, err := term.ReadPassword(f.Fd())
		_, _ = fmt.Fprintln(a.Err)
		return string(b), err
	}

	in := textfile.NewReader(a.In, nameOfInput("-"), 0, maxTokenFile)
	in.KeepInvalid = true
	line, err := in.ReadLine()
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}

	token := strings.TrimSpace(string(line))
	if token == "" {
		return "", usagef("no token provided; to create one, run `paceline token create NAME` on a node")
	}
	return token, nil
}

// writePrivate stores a value that only the user may read.
func writePrivate(path string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := userfile.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return asWriteFailure(userfile.Write(path, userfile.Login, append(b, '\n')))
}

func logoutCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "logout", Short: "Remove the token saved by `paceline login`",
		Example: indent("paceline logout"), Args: NoArgs,
		RunE: func(*cobra.Command, []string) error {
			path, err := a.loginFile()
			if err != nil {
				return err
			}
			if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			return a.said("logged out; the token remains valid until it expires or you revoke it with `paceline token delete`")
		},
	}
}

// target returns the nodes to ask and the token for them: as flags and environment say,
// else those of the login, else a node of this machine.
func (a *app) target() (endpoints []string, token string, err error) {
	for _, endpoint := range a.endpoints {
		if err := checkEndpoint(endpoint); err != nil {
			return nil, "", err
		}
	}

	endpoints = a.endpoints
	if v := a.Env("PACELINE_ENDPOINTS"); len(endpoints) == 0 && v != "" {
		endpoints = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	if token, err = a.bearer(); err != nil {
		return nil, "", err
	}
	in, err := a.login()
	if err != nil {
		return nil, "", err
	}
	unknown := func(endpoint string) bool {
		return !slices.ContainsFunc(in.Endpoints, func(e string) bool { return hostOf(e) == hostOf(endpoint) })
	}
	switch {
	case len(endpoints) == 0 && token == "":
		return in.Endpoints, in.Token, nil
	case len(endpoints) == 0:
		return in.Endpoints, token, nil
	case token == "" && !slices.ContainsFunc(endpoints, unknown):
		return endpoints, in.Token, nil
	}
	return endpoints, token, nil
}

func hostOf(endpoint string) string {
	if _, host, found := strings.Cut(endpoint, "://"); found {
		return host
	}
	return endpoint
}

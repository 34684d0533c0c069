package accesscmd

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/cmd/cli/ssh"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// LoginCommand makes `paceline login`.
func LoginCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "login URL...", Short: "Log in to a cluster with a token",
		Long: `Log in to a cluster from this machine. The command prompts for a token; create one with "paceline token create".
You do not need to verify a certificate: the token identifies its cluster.

With ssh:// URLs, commands reach the API through your own ssh, by whichever of these machines is up. The account needs
no root and no shell. The login gets the cluster's name.

With one https:// URL, commands reach the API directly. If that is a node's IP address, they keep the list of nodes up
to date, and fail over between them. The login is named "default", unless --cluster gives the cluster's name.

Later commands use your only login. With several, they need --cluster or PACELINE_CLUSTER. While "paceline dev" runs,
a command that changes something needs one of them or --endpoint, except the deploy of a folder.`,
		Example: command.Indent("paceline login ssh://anna@203.0.113.1 ssh://anna@203.0.113.2\n" +
			"paceline login https://10.0.0.1:7700 < token-file\npaceline login https://10.0.1.1:7700 --cluster staging"),
		Args: command.Args(func(cmd *cobra.Command, args []string) error { return command.Exactly(max(1, len(args)))(cmd, args) }),
		RunE: func(cmd *cobra.Command, args []string) error {
			machines, err := parseMachines(args)
			if err != nil {
				return err
			}

			token, err := env.Cluster.Token()
			if token == "" && err == nil {
				token, err = env.In.AskSecret("token: ")
				token = strings.TrimSpace(token)
			}
			if err != nil {
				return err
			}

			var saved *logins.Login
			if len(machines) > 0 {
				saved, err = env.Cluster.LogInThrough(cmd.Context(), machines, token)
			} else {
				saved, err = env.Cluster.LogIn(cmd.Context(), args[0], token)
			}
			if err != nil {
				return err
			}
			return reportLogin(env, saved)
		},
	}
}

// parseMachines returns the machines of ssh:// URLs, or none for a single other URL.
func parseMachines(urls []string) (machines []logins.Machine, err error) {
	for _, url := range urls {
		isSSH := strings.HasPrefix(url, ssh.Scheme)
		switch {
		case !isSSH && strings.Contains(url, "@") && !strings.Contains(url, "://"):
			return nil, exit.Usagef("%q is not a URL", url).WithHint("to log in through SSH, write " + ssh.Scheme + url)
		case !isSSH && len(urls) == 1:
			return nil, nil
		case !isSSH:
			return nil, exit.Usagef("a login takes several URLs only if each begins with %s", ssh.Scheme)
		}

		target, err := ssh.ParseTarget(url)
		if err != nil {
			return nil, err
		}
		machines = append(machines, logins.Machine{SSH: target})
	}
	return machines, nil
}

func reportLogin(env *command.Env, saved *logins.Login) error {
	if names, _ := env.Cluster.Logins().Names(); len(names) > 1 {
		env.Out.Notef("note: you have several logins (%s), so commands need --cluster NAME or PACELINE_CLUSTER", strings.Join(names, ", "))
	}

	name, ways := saved.Name, format.Count(len(saved.Endpoints), "endpoint")
	if name == logins.Default {
		name = saved.Cluster
	}
	if len(saved.Machines) > 0 {
		ways = format.Count(len(saved.Machines), "machine") + ", through SSH"
	}
	return env.Out.Say("logged in to cluster %s (%s)", name, ways)
}

// LogoutCommand makes `paceline logout`.
func LogoutCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "logout", Short: "Remove the token saved by `paceline login`",
		Example: command.Indent("paceline logout\npaceline logout --cluster staging"), Args: command.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			name, err := env.Cluster.LoginName()
			if err != nil {
				return err
			}
			if err := env.Cluster.CheckHasLogin(name); err != nil {
				return err
			}

			name = cmp.Or(name, logins.Default)
			old, unreadable := env.Cluster.Logins().Get(name)
			if err := env.Cluster.Logins().Remove(name); err != nil {
				return err
			}

			if unreadable == nil && len(old.Machines) > 0 {
				env.Out.Notef("to log in again: %s", old.Command())
			}
			return env.Out.Say("logged out; the token remains valid until it expires or you revoke it with `paceline token delete`")
		},
	}
}

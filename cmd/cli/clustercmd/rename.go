package clustercmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/cmd/cli/machines"
)

func clusterRename(env *command.Env) *cobra.Command {
	var yes bool
	cmd := env.Verb("rename NAME", "Give the cluster a name, or change it", "paceline cluster rename production", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			name := args[0]
			if err := logins.CheckName(name); err != nil {
				return err
			}

			st, err := c.Cluster(ctx, command.Strong)
			if err != nil {
				return err
			}
			if other, err := env.Cluster.Logins().Get(name); err == nil && other.Cluster != st.ID {
				return exit.Usagef("you are logged in to another cluster named %s", name).WithHint("two clusters with one name would get the same settings")
			}

			replaces := st.Name != "" && st.Name != name
			if replaces {
				effects := []string{
					"deploys of folders will read paceline." + name + ".yaml, and ignore paceline." + st.Name + ".yaml; rename those files",
					"everyone else who is logged in to " + st.Name + " must log in again",
				}
				if err := env.In.Confirm(ctx, st.Name, yes, effects); err != nil {
					return err
				}
			}

			if _, err := c.NameCluster(ctx, client.ClusterName{Name: name, Replace: replaces}); err != nil {
				return err
			}
			if err := renameLogin(env, name); err != nil {
				return err
			}
			return env.Out.Say("the cluster is named %s", name)
		})
	cmd.Long = cmd.Short + ".\n\nThe name chooses a login with --cluster, and the file paceline.NAME.yaml in the deploy of a folder."
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "change an existing name without confirmation")
	return cmd
}

// renameLogin moves the command's named login and its recovery keys to the cluster's new name.
func renameLogin(env *command.Env, name string) error {
	login, err := env.Cluster.Login()
	if err != nil || login == nil || login.Name == logins.Default || login.Name == name {
		return err
	}

	renamed := *login
	renamed.Name = name
	if err := env.Cluster.Logins().Save(&renamed); err != nil {
		return err
	}

	keys, err := machines.RenameRecoveryKeys(env.Cluster.Logins(), login.Name, name)
	for _, path := range keys {
		env.Out.Notef("moved the recovery key to %s", path)
	}
	if err != nil {
		return err
	}
	return env.Cluster.Logins().Remove(login.Name)
}

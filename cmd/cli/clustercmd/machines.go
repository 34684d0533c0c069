package clustercmd

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/cmd/cli/machines"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/ssh"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/termtext"
)

func clusterCreate(env *command.Env) *cobra.Command {
	var flags machineFlags
	cmd := sshVerb(env, "create NAME TARGET...", "Set up a cluster on empty machines over SSH, and log in to it",
		"paceline cluster create production root@203.0.113.1 root@203.0.113.2 root@203.0.113.3\npaceline cluster create staging anna@staging.example.com --no-docker",
		command.Args(cobra.MinimumNArgs(2)), func(ctx context.Context, cmd *cobra.Command, o *machines.Operator, args []string) (*machines.Result, string, error) {
			if err := logins.CheckName(args[0]); err != nil {
				return nil, "", err
			}
			request, err := flags.parse(cmd, args[1:])
			if err != nil {
				return nil, "", err
			}

			made, err := o.Create(ctx, args[0], request)
			if err != nil {
				return nil, "", err
			}

			text := describeReady(made)
			if made.RecoveryKeyFile != "" {
				text += fmt.Sprintf("Copy its recovery key to a safe place, because no backup can be restored without it:\n  %s\n", made.RecoveryKeyFile)
			}
			return made, text + "Next, in your project's folder:\n  paceline deploy" + choiceOf(env, made.Name) + "\n", nil
		})
	cmd.Long = `Set up a cluster on one or more machines, and save a login with its NAME.
TARGET is [USER@]HOST[:PORT], as your ssh reaches it. The user must be root or have sudo.

The command checks all machines first, and changes nothing if one is unfit. It then
installs Paceline, Docker and python3, connects the machines with a private network, and
starts a node on each. The nodes run as root, serve ports 80 and 443, and let deployers
run any program and image. The recovery key is saved beside the login.

After an interruption, run the same command again. It never overwrites a node's data.`
	flags.add(cmd)
	return cmd
}

func clusterAdd(env *command.Env) *cobra.Command {
	var flags machineFlags
	cmd := sshVerb(env, "add TARGET...", "Add empty machines to the cluster over SSH", "paceline cluster add root@203.0.113.4 --set zone=b",
		command.Args(cobra.MinimumNArgs(1)), func(ctx context.Context, cmd *cobra.Command, o *machines.Operator, args []string) (*machines.Result, string, error) {
			request, err := flags.parse(cmd, args)
			if err != nil {
				return nil, "", err
			}
			login, err := loginWithMachines(env)
			if err != nil {
				return nil, "", err
			}

			grown, err := o.Add(ctx, login, request)
			if err != nil {
				return nil, "", err
			}
			return grown, describeReady(grown), nil
		})
	cmd.Long = `Set up machines as "paceline cluster create" does, and join them to the cluster. They get the
settings of an existing machine, except for its zone, labels and capacity. The command also
needs root on the existing machines, to add the new ones to their private network.

A machine that already is in the cluster is only added to your login.`
	flags.add(cmd)
	return cmd
}

const dnsAdvice = "Make sure that no DNS record names its address, because the next owner of that address would get your traffic."

func clusterRemove(env *command.Env) *cobra.Command {
	cmd := sshVerb(env, "remove MACHINE", "Remove a running or lost machine from the cluster over SSH", "paceline cluster remove root@203.0.113.1",
		command.Exactly(1), func(ctx context.Context, _ *cobra.Command, o *machines.Operator, args []string) (*machines.Result, string, error) {
			login, err := loginWithMachines(env)
			if err != nil {
				return nil, "", err
			}

			rest, err := o.Remove(ctx, login, args[0])
			return rest, fmt.Sprintf("%s was removed from cluster %s\n%s\n", args[0], login.Name, dnsAdvice), err
		})
	cmd.Long = `Remove a machine, named by its target or its node. First remove its address from your DNS records.

A running node is drained, leaves the cluster, and is uninstalled. A node that is down is removed
without its machine. The other machines then close their private network to it.

The command refuses while the node has a volume, or shards that no other node can take.
It deletes no data: /var/lib/paceline stays on the machine.`
	return env.Complete(cmd, command.NodeNames)
}

func clusterUpgrade(env *command.Env) *cobra.Command {
	var request machines.UpgradeRequest
	cmd := sshVerb(env, "upgrade", "Upgrade all nodes to this version over SSH, one at a time", "paceline cluster upgrade\npaceline cluster upgrade --roll-back",
		command.Exactly(0), func(ctx context.Context, _ *cobra.Command, o *machines.Operator, _ []string) (*machines.Result, string, error) {
			if request.RollBack && o.Binary != "" {
				return nil, "", exit.Usagef("--roll-back uses the binaries that the machines have kept, so omit --binary")
			}
			login, err := loginWithMachines(env)
			if err != nil {
				return nil, "", err
			}

			upgraded, err := o.Upgrade(ctx, login, request)
			if err != nil {
				return nil, "", err
			}
			return upgraded, fmt.Sprintf("cluster %s runs %s\n", login.Name, upgraded.Version), nil
		})
	cmd.Long = `Upload this version of Paceline to all machines, and upgrade one node after the other in place.
Instances keep running, and the proxy refuses no request. First save a backup, and read the
steps for your release in "paceline docs upgrading".

The command stops at the first node that does not come back healthy. You can roll back
until the cluster's feature level rises, which happens with the last node.`
	addBinaryFlag(cmd)
	cmd.Flags().BoolVar(&request.RollBack, "roll-back", false, "return to the version from before the last upgrade")
	cmd.Flags().BoolVar(&request.DiscardMemory, "discard-memory", false, "accept that in-memory keyspaces lose the keys that only one node has")
	return cmd
}

func describeReady(r *machines.Result) string {
	return fmt.Sprintf("cluster %s is ready: %s\n", r.Name, format.Count(len(r.Machines), "machine"))
}

// choiceOf returns the flag that later commands need to choose a login, or "" if it is the only one.
func choiceOf(env *command.Env, name string) string {
	if chosen, err := env.Cluster.Login(); err == nil && chosen != nil && chosen.Name == name {
		return ""
	}
	return " --cluster " + name
}

// loginWithMachines returns the chosen login, which must reach its cluster through SSH.
func loginWithMachines(env *command.Env) (*logins.Login, error) {
	login, err := env.Cluster.Login()
	if err == nil && login != nil {
		err = env.Cluster.ConfirmLogin(login)
	}
	if err == nil && (login == nil || len(login.Machines) == 0) {
		err = exit.Usagef("this command needs a login that \"paceline cluster create\" has made").
			WithHint("choose one with --cluster NAME; for a cluster that was installed in another way, see: paceline docs cluster")
	}
	return login, err
}

// sshAction returns a command's result, and the text that describes it.
type sshAction func(ctx context.Context, cmd *cobra.Command, o *machines.Operator, args []string) (*machines.Result, string, error)

// sshVerb makes a command that changes machines over SSH.
func sshVerb(env *command.Env, use, short, example string, args cobra.PositionalArgs, run sshAction) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Example: command.Indent(example), Args: args,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := command.CheckFormat(env.Out); err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()

			o := newOperator(env)
			o.Binary, _ = cmd.Flags().GetString("binary") // empty without such a flag
			defer o.Close(ctx)

			result, text, err := run(ctx, cmd, o, args)
			if err != nil {
				return err
			}
			return env.Out.Report(env.Out.Stdout, result, result.Name, termtext.Lines(text))
		},
	}
}

func newOperator(env *command.Env) *machines.Operator {
	executable, _ := os.Executable() // without it, the search for a binary fails and names --binary
	if resolved, err := filepath.EvalSymlinks(executable); err == nil {
		executable = resolved
	}

	askPassword := func(prompt string) (string, error) {
		if !env.In.CanPrompt() {
			return "", exit.Usagef("cannot ask for the %s without a terminal", strings.TrimSuffix(prompt, ": ")).
				WithHint("name the user root, or one whose sudo needs no password")
		}
		return env.In.AskSecret(prompt)
	}

	return &machines.Operator{
		Logins: env.Cluster.Logins(), Notef: env.Out.Notef, Executable: executable, Version: env.Version,
		Open: func(ctx context.Context, target ssh.Target) (machines.Shell, error) {
			conn, err := ssh.Open(ctx, target)
			if err != nil {
				return nil, err
			}

			shell, err := machines.BecomeRoot(ctx, target, conn, askPassword)
			if err != nil {
				conn.Close()
			}
			return shell, err
		},
		Connect: func(ctx context.Context, login *logins.Login) (machines.API, error) {
			c, err := env.Cluster.ConnectLogin(ctx, login)
			return machinesAPI{c, env.Out}, err
		},
	}
}

// machinesAPI adds to a client what package machines needs of the command `node`.
type machinesAPI struct {
	*client.Client
	out *output.Printer
}

func (a machinesAPI) PoolsOfNodes(ctx context.Context) map[string]string {
	return poolsOfNodes(ctx, a.Client)
}

// DrainAndLeave ends its own drain again if the node may not leave.
func (a machinesAPI) DrainAndLeave(ctx context.Context, node string) error {
	before, err := a.GetNode(ctx, node, command.Strong)
	if err != nil {
		return err
	}
	for volume, err := range client.Pages(ctx, a.ListVolumes, client.WithFilter("node", node), command.Strong) {
		if err != nil {
			return err
		}
		if volume.Node == node {
			return fsm.Errorf(fsm.Conflict, "node", node, "has a volume of group %s", volume.Group).
				WithHint("move its volumes with \"paceline volume move\"; to list them: paceline volume list --node %s", node)
		}
	}

	var meta client.Meta
	if _, err := a.DrainNode(ctx, node, client.DrainRequest{Reason: "cluster remove"}, client.Capture(&meta)); err != nil {
		return err
	}
	if err := awaitDrain(ctx, a.out, a.Client, node, await.NoTimeLimit, meta.Index); err != nil {
		return err
	}

	err = a.LeaveNode(ctx, node)
	if client.CodeOf(err) == fsm.Conflict && !before.Drained() {
		if _, err := a.UndrainNode(ctx, node); err != nil {
			a.out.Notef("warning: node %s stays drained until: paceline node undrain %s", node, node)
		}
	}
	return err
}

// machineFlags are those of `create` and `add`.
type machineFlags struct {
	settings, addresses []string
	noDocker            bool
}

func addBinaryFlag(cmd *cobra.Command) {
	cmd.Flags().String("binary", "", "Linux binary to install, or an archive or the directory of \"make dist\" (default: this program)")
}

func (f *machineFlags) add(cmd *cobra.Command) {
	addBinaryFlag(cmd)
	cmd.Flags().BoolVar(&f.noDocker, "no-docker", false, "do not install Docker, and run no containers")
	cmd.Flags().StringArrayVar(&f.settings, "set", nil, "flag of \"paceline agent\" for the new nodes, as `FLAG=VALUE`; repeatable")
	cmd.Flags().StringArrayVar(&f.addresses, "address", nil, "address at which the other machines reach a machine, as `TARGET=IP`; repeatable (default: detected)")
}

func (f *machineFlags) parse(cmd *cobra.Command, targets []string) (machines.Request, error) {
	r := machines.Request{Addresses: map[ssh.Target]netip.Addr{}}
	for _, text := range targets {
		target, err := ssh.ParseTarget(text)
		if err != nil {
			return r, err
		}
		if slices.Contains(r.Targets, target) {
			return r, exit.Usagef("%s is named twice", target)
		}
		r.Targets = append(r.Targets, target)
	}

	for _, text := range f.addresses {
		name, ip, _ := strings.Cut(text, "=")
		target, _ := ssh.ParseTarget(name)
		address, _ := netip.ParseAddr(ip)
		if !slices.Contains(r.Targets, target) || !address.IsGlobalUnicast() || address.Zone() != "" {
			return r, exit.Usagef("--address %.100q is not one of the targets with an IP address, such as %s=10.0.0.1", text, r.Targets[0])
		}
		r.Addresses[target] = address.Unmap()
	}

	if f.noDocker {
		r.Settings = append(r.Settings, machines.Setting{Flag: "docker", Value: "false"})
	}
	for _, text := range f.settings {
		setting, err := machines.ParseSetting(text)
		if err != nil {
			return r, err
		}
		if slices.ContainsFunc(r.Settings, func(earlier machines.Setting) bool { return earlier.Flag == setting.Flag }) {
			return r, exit.Usagef("%s is set twice", setting.Flag).WithHint("separate the values of a list with commas, as in --set label=disk=ssd,rack=4")
		}
		if err := checkAgentFlag(cmd.Root(), setting); err != nil {
			return r, err
		}
		r.Settings = append(r.Settings, setting)
	}
	return r, nil
}

// checkAgentFlag refuses a setting that the program's command `agent` would not accept.
func checkAgentFlag(root *cobra.Command, s machines.Setting) error {
	for _, agent := range root.Commands() {
		if agent.Name() != "agent" {
			continue
		}
		if err := agent.Flags().Set(s.Flag, s.Value); err != nil {
			return exit.Usagef("--set %s: %v", s.Flag, err).WithHint("see: paceline agent --help-all")
		}
	}
	return nil
}

package app

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/machines/probe"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/privatenet"
)

// unitUser is the user of the systemd unit's instances.
const unitUser = "paceline"

func networkCommand() *cobra.Command {
	return command.Noun("network", "Give machines a private network, with a firewall and WireGuard", networkSetup(), networkRemove(), networkUndo(), networkProbe())
}

// setupFlags are the flags of `network setup`.
type setupFlags struct {
	request         privatenet.Request
	address, subnet string
	// node has those that the agent has too.
	node config.Config
}

func networkSetup() *cobra.Command {
	var flags setupFlags
	cmd := &cobra.Command{
		Use:   "setup [MACHINE...]",
		Short: "Set up this machine's private network, or add machines to it",
		Long: `Admit only the listed machines to this machine's instances, and to its node's
ports other than the API and the proxy. Run it as root on every machine, with the
same list. MACHINE is an IP address, IP=PUBLICKEY, or a private range.

If an address is public, the machines also get a WireGuard tunnel. The command
then prints what to run on the others, until each has all public keys. A node with
--advertise auto uses its private address from its next start.

It adds the nftables table "inet paceline", and leaves SSH and your own rules
alone. It never removes a machine, and keeps the flags of earlier runs. Without
arguments, it prints the network, and repairs the table and the tunnel.`,
		Example: `  sudo paceline network setup 203.0.113.1 203.0.113.2 203.0.113.3
  sudo paceline network setup 10.0.0.0/24
  sudo paceline network setup --open 7705`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			request, err := flags.parse(args)
			if err != nil {
				return err
			}
			return changeNetwork(cmd, request)
		},
	}

	f, defaults := cmd.Flags(), config.Config{}.WithDefaults()
	f.StringVar(&flags.address, "address", "", "this machine's address in the list, if a cloud maps it (default: the one on an interface)")
	f.IntSliceVar(&flags.request.Open, "open", nil, "ports of this machine to leave open to everybody, separated by commas")
	f.IntSliceVar(&flags.request.Close, "close", nil, "ports to remove from those of --open")
	f.StringVar(&flags.subnet, "subnet", "", "range of the tunnel's private addresses (default "+privatenet.DefaultSubnet+")")
	f.IntVar(&flags.request.WireGuardPort, "wireguard-port", 0, fmt.Sprintf("UDP port of the tunnel (default %d)", privatenet.DefaultWireGuardPort))
	f.IntVar(&flags.node.PortBase, "port-base", 0, fmt.Sprintf("--port-base of this machine's node (default %d)", defaults.PortBase))
	f.StringVar(&flags.node.InstancePorts, "instance-ports", "", "--instance-ports of this machine's node (default "+defaults.InstancePorts+")")
	f.StringVar(&flags.node.InstanceUser, "instance-user", "", "user as which this machine's process instances run (default "+unitUser+")")
	f.BoolVar(&flags.request.Force, "force", false, "close ports although other programs or machines use them")
	return cmd
}

func (f *setupFlags) parse(args []string) (r privatenet.Request, err error) {
	r = f.request
	r.SetNode = f.setNode

	if r.Address, err = netip.ParseAddr(f.address); err != nil && f.address != "" {
		return r, exit.Usagef("--address %.64q is not an IP address", f.address)
	}
	if r.Subnet, err = netip.ParsePrefix(f.subnet); err != nil && f.subnet != "" {
		return r, exit.Usagef("--subnet %.64q is not a range such as %s", f.subnet, privatenet.DefaultSubnet)
	}

	r.Add, err = parseMachines(args)
	return r, err
}

// setNode changes the stored settings by the flags, and gives those that are missing their defaults.
func (f *setupFlags) setNode(s *privatenet.NodeSettings) (err error) {
	node := f.node.WithDefaults()

	s.PortBase = cmp.Or(f.node.PortBase, s.PortBase, node.PortBase)
	if highest := 1<<16 - config.PortSpan; s.PortBase < 1 || s.PortBase > highest {
		return exit.Usagef("--port-base must be between 1 and %d", highest)
	}
	s.PublicPorts, s.NodePorts = config.FirewallPorts(s.PortBase)

	if f.node.InstancePorts != "" || s.FirstInstancePort == 0 {
		if s.FirstInstancePort, s.LastInstancePort, err = node.PortRange(); err != nil {
			return exit.Usagef("--instance-ports %v", err)
		}
	}

	if f.node.InstanceUser != "" || s.InstanceUID == 0 {
		node.InstanceUser = cmp.Or(node.InstanceUser, unitUser)
		if s.InstanceUID, _, err = node.User(); err != nil {
			return exit.Usagef("%.64q does not exist as a user, or is root", node.InstanceUser).
				WithHint("install Paceline's package, or pass the node's --instance-user; a root node without that flag uses 65534")
		}
	}
	return nil
}

func parseMachines(args []string) (machines []privatenet.Machine, err error) {
	for _, arg := range args {
		m, err := privatenet.ParseMachine(arg)
		if err != nil {
			return nil, err
		}
		machines = append(machines, m)
	}
	return machines, nil
}

func changeNetwork(cmd *cobra.Command, r privatenet.Request) error {
	system, err := privatenet.Local()
	if err != nil {
		return err
	}
	status, err := system.Setup(cmd.Context(), r)
	if err != nil {
		return err
	}

	return printResult(cmd, status, describeNetwork(status))
}

// describeNetwork returns the addresses, the open ports, and what to do next.
func describeNetwork(s *privatenet.Status) string {
	var b strings.Builder
	for _, public := range slices.Sorted(maps.Keys(s.Peers)) {
		fmt.Fprintf(&b, "%s has the private address %s.\n", public, s.Peers[public])
	}
	fmt.Fprintf(&b, "Ports that the firewall leaves open: %s\n\n", strings.Trim(fmt.Sprint(s.OpenPorts), "[]"))

	if len(s.MissingKeys) > 0 {
		fmt.Fprintf(&b, "Next, run this on %s, and follow its output:\n  %s\n", s.MissingKeys[0], s.Command)
		return b.String()
	}

	fmt.Fprintf(&b, "Run this on each other machine that has not printed the same line:\n  %s\n\n", s.Command)
	if len(s.Peers) > 0 {
		b.WriteString("Wait until \"sudo wg show\" has a handshake with every other machine.\n")
	}
	fmt.Fprintf(&b, "Then start or restart one node at a time, this one with --advertise auto or --advertise %s.\n", s.PrivateAddress)
	return b.String()
}

func networkRemove() *cobra.Command {
	return &cobra.Command{
		Use:   "remove ADDRESS...",
		Short: "Shut machines out of this machine's private network",
		Long: `Remove machines from this machine's firewall and tunnel. Run it as root on each
remaining machine, after "paceline node leave" has removed their nodes.`,
		Example: "  sudo paceline network remove 203.0.113.3",
		Args:    command.Args(cobra.MinimumNArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			machines, err := parseMachines(args)
			if err != nil {
				return err
			}
			return changeNetwork(cmd, privatenet.Request{Remove: machines})
		},
	}
}

func networkUndo() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "undo",
		Short: "Remove this machine's private network",
		Long: `Remove the firewall table, the tunnel, its key, and all files of "network setup".
The command refuses while a program uses the tunnel. Instances that keep running
lose the firewall's protection.`,
		Example: "  sudo paceline network undo",
		Args:    command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			system, err := privatenet.Local()
			if err != nil {
				return err
			}
			wasSetUp, err := system.Undo(cmd.Context(), force)
			if err != nil {
				return err
			}

			text := "This machine has no network.\n"
			if wasSetUp {
				text = "This machine's network was removed. On any other machines, remove it with: sudo paceline network remove ADDRESS\n"
			}
			return printResult(cmd, map[string]bool{"removed": wasSetUp}, text)
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "remove the tunnel although programs use it")
	return cmd
}

// networkProbe is run by `paceline cluster create` on each machine.
func networkProbe() *cobra.Command {
	return &cobra.Command{
		Use:     "probe",
		Short:   "Test the ports between new machines, as a request on standard input describes",
		Example: "  paceline network probe < request.json",
		Hidden:  true,
		Args:    command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var request probe.Request
			if err := json.NewDecoder(cmd.InOrStdin()).Decode(&request); err != nil {
				return exit.Usagef("cannot read the request: %v", err)
			}

			ctx, cancel := context.WithTimeout(cmd.Context(), probe.Timeout)
			defer cancel()
			failed, err := probe.Run(ctx, "", request)
			if err != nil {
				return err
			}
			return json.NewEncoder(cmd.OutOrStdout()).Encode(failed)
		},
	}
}

// printResult prints a result in the format of -o, or else its text.
func printResult(cmd *cobra.Command, result any, text string) error {
	if isWritten, err := cli.Encode(cmd, result); isWritten {
		return err
	}
	_, err := fmt.Fprint(cmd.OutOrStdout(), text)
	return err
}

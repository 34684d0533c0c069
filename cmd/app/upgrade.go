package app

import (
	"cmp"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/upgrade"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/termtext"
)

// unitDataDir is the data directory of the systemd unit.
const unitDataDir = "/var/lib/paceline"

func upgradeCommand(version string) *cobra.Command {
	request := upgrade.Request{Version: version}
	var dir string
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Switch this machine's node to the installed binary, without dropping a connection",
		Long: `Switch the node on this machine to the binary that is now installed at the path
from which it was started. Install the binary first. Run the command as root or
as the node's user, on one machine at a time.

The new process takes over the listening sockets and the data directory. The old
one serves until the new one is ready, and then keeps its open connections until
they end, for at most --drain. If the new binary cannot start, the old one goes
on, and the command fails. If the node already runs that binary, nothing happens.

The command first waits for runs on this node to end, and until the other nodes
have a quorum and a replica of each in-memory keyspace.

A change of the unit or its environment needs a restart. The exit code is 4 if
no node can be upgraded in place.`,
		Example: `  sudo install paceline /usr/local/bin/ && sudo paceline upgrade
  paceline upgrade --data-dir data/n1 --drain 10m --unsupervised`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, os.Interrupt)
			defer cancel()

			dir = cmp.Or(dir, os.Getenv(config.EnvName("data-dir")), unitDataDir)
			result, err := upgrade.Run(ctx, dir, request, func(step string) { _, _ = fmt.Fprintln(cmd.ErrOrStderr(), termtext.Field(step)) })
			if err != nil {
				return err
			}
			if isWritten, err := cli.Encode(cmd, result); isWritten {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), termtext.Lines(describeUpgrade(result, request.Drain)))
			return err
		},
	}

	f := cmd.Flags()
	f.StringVar(&dir, "data-dir", "", "data directory of the node (default "+unitDataDir+") [PACELINE_DATA_DIR]")
	f.DurationVar(&request.Drain, "drain", time.Hour, "how long the old process may keep its open connections")
	f.DurationVar(&request.Timeout, "timeout", 5*time.Minute, "how long to wait before the upgrade, and for the node's shards after it")
	f.BoolVar(&request.Force, "force", false, "do not wait for runs or for a quorum without this node, and go on if its store or Docker does not work")
	f.BoolVar(&request.DiscardMemory, "discard-memory", false, "accept that in-memory keyspaces lose the keys that only this node has")
	f.BoolVar(&request.Unsupervised, "unsupervised", false, "confirm that nothing restarts the node or stops its container when its first process exits; not needed with the systemd unit")
	return cmd
}

func describeUpgrade(r *upgrade.Result, drain time.Duration) string {
	if !r.Upgraded {
		return fmt.Sprintf("node %s already runs %s, version %s", r.Node, r.Binary, r.Version)
	}
	return fmt.Sprintf("node %s was upgraded from %s to %s, and is process %d now\nprocess %d keeps %s for at most %s",
		r.Node, r.PreviousVersion, r.Version, r.PID, r.PreviousPID, format.Count(r.Connections, "open connection"), format.Duration(drain))
}

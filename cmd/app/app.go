// Package app is the program paceline: the command line, with the commands that
// run nodes and the sample application. It is no main package, so that a binary
// with more servers (routing/xds) is the same program.
package app

import (
	"context"
	"io"
	"os"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/app/sample"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/upgrade"
	"github.com/pacelinehq/paceline/scaling/instance/instancelog"
	"github.com/pacelinehq/paceline/scaling/instance/relay"
	"github.com/pacelinehq/paceline/scaling/instance/resumer"
)

// predecessorKey is the key of the [*upgrade.Predecessor] in the context of an agent that takes over.
type predecessorKey struct{}

// Main runs the program with the arguments of the process and returns its exit
// code. `paceline agent` runs the added servers, too.
func Main(version string, added ...*config.AddedServer) int {
	instancelog.InitWriter()
	resumer.Init()
	relay.Init()
	node.InitProbe()
	upgrade.InitLauncher()
	node.InitVolumeHelper()

	ctx, args := context.Background(), os.Args[1:]
	// Nodes start many samples: they skip the making of the command tree.
	if len(args) > 0 && args[0] == "sample" && os.Getenv("PACELINE_INSTANCE") != "" {
		return sample.Main(ctx, args[1:], os.Getenv, os.Stdout)
	}

	o := cli.Options{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Version: buildVersion(version), RunningDevs: runningDevs}
	o.OmitVerbs = len(args) > 0 && args[0] == "agent"

	predecessor, args := upgrade.Inherit(args)
	o.Args = args
	if predecessor != nil {
		ctx = context.WithValue(ctx, predecessorKey{}, predecessor)
		o.Err = io.MultiWriter(o.Err, predecessor) // so that the upgrade's command shows why this one has failed
	}
	return cli.Run(ctx, NewRoot(o, added...), args)
}

// NewRoot makes the whole command tree: what needs only the API, and what runs
// nodes.
func NewRoot(o cli.Options, added ...*config.AddedServer) *cobra.Command {
	o.Everyday = everyday()
	root := cli.New(o)

	agent, dev, demo, recovery := agentCommand(o.Version, added), devCommand(o.Version), demoCommand(), recoverCommand()
	inPlace, network := upgradeCommand(o.Version), networkCommand()
	if runtime.GOOS == "windows" {
		refuseOnWindows(agent, dev, demo, recovery, inPlace, network)
	}

	root.AddCommand(agent, keygenCommand(), newCommand(), flowCommand(), docsCommand(), dev, demo, recovery, inPlace, network, sampleCommand())
	groupCommands(root)
	return root
}

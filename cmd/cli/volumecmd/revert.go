package volumecmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

func volumeRevert(env *command.Env) *cobra.Command {
	f := &confirmation{env: env}
	var id string
	var detach bool
	var wait *time.Duration
	cmd := env.Verb("revert GROUP", "Return a group to its volumes from before a restore, and keep the present ones",
		"paceline volume revert db\npaceline volume revert db --id 78737e48e1c65a96 --yes", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if detach && *wait > 0 {
				return exit.Usagef("--wait cannot be used with --detach")
			}
			group, _, _ := strings.Cut(args[0], "/") // all volumes of a group revert together
			var written client.Meta
			if err := f.revert(ctx, c, group, id, client.Capture(&written)); err != nil {
				return err
			}

			if !detach {
				if err := await.Group(ctx, env.Out, c, group, fsm.Release{}, cmp.Or(*wait, movePatience), written.Index); err != nil {
					return err
				}
			}
			return env.Out.Say("group %s is back on its earlier volumes; to undo that: paceline volume revert %[1]s", group)
		})
	cmd.Long = cmd.Short + `.

The instance is stopped, and starts on the earlier volumes with the version that last ran on them. What was written
since the restore stays in the present volumes, which become retired copies: a second revert returns to them.
The command waits until the instance is healthy.`
	cmd.Flags().StringVar(&id, "id", "", "ID of the copy to return to, if it is not the one that was replaced last")
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return immediately instead of waiting for the instance")
	wait = await.Flag(cmd, "the instance is healthy")
	f.add(cmd)
	return env.Complete(cmd, command.GroupNames)
}

// revert prints the effects of a revert, asks the user to confirm, and sends the request.
func (f *confirmation) revert(ctx context.Context, c *client.Client, group, id string, opts ...client.Option) error {
	if !fsm.ValidName(group) {
		return &exit.UsageError{Text: fmt.Sprintf("%q is not the name of a group", group), Hint: "see: paceline volume list"}
	}
	volumes, err := c.ListVolumes(ctx, command.Strong, client.WithFilter("group", group))
	if err != nil {
		return err
	}

	v, earlier := findEarlierCopy(volumes.Items, id)
	switch {
	case v == nil && id != "":
		return fsm.Errorf(fsm.NotFound, "group", group, "cannot revert to a copy with the ID %s", id).WithHint("see: paceline volume list --group %s -o wide", group)
	case v == nil:
		return fsm.Errorf(fsm.NotFound, "group", group, "has no volumes from before a restore").WithHint("see: paceline volume list --group %s", group)
	case f.cmd.Flags().Changed("if-revision"):
		if err := fsm.CheckRevision("volume", v.Title(), &f.revision, v.Revision); err != nil {
			return err
		}
	}

	if err := f.env.In.Confirm(ctx, group, f.yes, revertEffects(f.env.Out, v, earlier)); err != nil {
		return err
	}
	_, err = c.RevertVolumes(ctx, group, v.Revision, client.RevertVolumesRequest{ID: earlier.ID}, opts...)
	return explainStale(v, err)
}

// findEarlierCopy returns the copy that a revert returns to, with its volume: the copy with the ID, or the default one for "". The
// volume is nil if there is no such copy.
func findEarlierCopy(volumes []client.Volume, id string) (*client.Volume, client.VolumeCopy) {
	for k, v := range volumes {
		for _, c := range v.Copies {
			if c.Earlier != nil && (c.ID == id || (id == "" && c.Earlier.Default)) {
				return &volumes[k], c
			}
		}
	}
	return nil, client.VolumeCopy{}
}

// revertEffects returns the lines that the user confirms before a group returns to an earlier copy.
func revertEffects(out *output.Printer, v *client.Volume, to client.VolumeCopy) []string {
	version := "The version that last ran on it is not known, so the group is held until you deploy or restart it."
	if to.Earlier.Template != "" {
		version = fmt.Sprintf("It runs the version that last ran on that copy, which was %s v%d then.", to.Earlier.Template, to.Earlier.Version)
	}
	if names := to.Earlier.ReplacedSecrets; len(names) > 0 {
		version = fmt.Sprintf("warning: the group stays down until you run `paceline group restart %s`, because that data may need the earlier value of secret %s.",
			v.Group, output.OneLine(strings.Join(names, ", ")))
	}

	return append([]string{
		fmt.Sprintf("This stops group %s, and starts it on its volumes as they were %s:", v.Group, out.Relative(to.RetiredAt)),
		"  " + v.Title() + ": " + output.OneLine(describeCopy(out, to)),
		version,
		"Later writes are no longer served. They stay in the present volumes, which are kept as retired copies.",
	}, instanceWarning(v)...)
}

package volumecmd

import (
	"context"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// ConfirmDeletion lists what deleting some volumes would remove, and has the user type a word unless yes is set. Their groups may
// still exist.
func ConfirmDeletion(ctx context.Context, in *command.Input, out *output.Printer, word string, yes bool, volumes []client.Volume) error {
	if len(volumes) == 0 {
		return nil
	}

	var effects []string
	for _, v := range volumes {
		v.Attached = false // the caller deletes the group first
		own, err := deletionEffects(out, &v, "")
		if err != nil {
			return err
		}
		effects = append(effects, own...)
	}
	return in.Confirm(ctx, word, yes, effects)
}

// DeleteConfirmed deletes the volumes of a [ConfirmDeletion], once their groups are gone. It refuses a volume that has other data now.
func DeleteConfirmed(ctx context.Context, out *output.Printer, c *client.Client, volumes []client.Volume) error {
	for _, confirmed := range volumes {
		v, err := readVolume(ctx, c, confirmed.Title(), command.Strong)
		switch {
		case client.CodeOf(err) == fsm.NotFound: // one that never got a node went with its group
			continue
		case err != nil:
			return err
		case v.ID != confirmed.ID:
			return fsm.Errorf(fsm.Conflict, "volume", v.Title(), "was replaced after the confirmation, and is kept").WithHint("run the command again")
		}

		if err := deleteVolume(ctx, out, c, v, ""); err != nil {
			return err
		}
	}
	return nil
}

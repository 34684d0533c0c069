package durablecmd

import (
	"cmp"
	"context"
	"io"
	"regexp"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

// notInID matches what must not get from a server's response into the name of a file.
var notInID = regexp.MustCompile(`[^0-9a-f]`)

func durableSaveTurn(env *command.Env) *cobra.Command {
	var path string
	cmd := env.Verb("save-turn GROUP KEY [ID]", "Save a failed turn as the JSON that its program got, for a test",
		"paceline durable save-turn shop order-17\npaceline durable save-turn shop order-17 6f1c0e4d --to tests/turn-coupon.json",
		command.Args(cobra.RangeArgs(2, 3)),
		func(ctx context.Context, c *client.Client, args []string) error {
			if slices.Contains(args, "") {
				return exit.Usagef("an argument is empty")
			}
			turn, err := failedTurn(ctx, env, c, args)
			if err != nil {
				return err
			}
			saved, err := c.SaveDurableTurn(ctx, args[0], args[1], turn.ID)
			if err != nil {
				return err
			}

			if path == "-" {
				_, err := io.WriteString(env.Out.DataOut(), saved.JSON+"\n")
				return err
			}
			path = cmp.Or(path, "turn-"+notInID.ReplaceAllString(shortID(turn), "")+".json")
			if err := userfile.Write(path, userfile.New, []byte(saved.JSON+"\n")); err != nil {
				return exit.AsWriteFailure(err)
			}

			env.Out.Notef("only you can read the file: its key, path, query, body and values may be secret, so check them before you commit it; uploads leave out a saved turn named turn-*.json")
			env.Out.Notef("a starter's test runs each turn-*.json in its folder; `paceline dev PATH --replay FILE` runs one, and also checks that its reply is valid")
			env.Out.Notef("warning: in both, the program's own calls to the outside do happen, with the turn's real id")
			return env.Out.Say("saved the turn (%s) as %s", turn.Cause, path)
		})
	cmd.Long = cmd.Short + `.

ID is the beginning of one that "paceline durable turns" shows. Without it, the key's last failed turn is saved. The
values of all but a few harmless headers, such as Content-Type, are replaced with "REDACTED". The key, the path, the query,
the body and the key's values stay as they were.

It needs the role deployer for the group and --data GROUP-data:rw, and the audit trail records it.`
	cmd.Flags().StringVar(&path, "to", "", "write this new `file`, or - for standard output (default: turn-ID.json)")
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

// failedTurn returns the turn that the arguments name.
func failedTurn(ctx context.Context, env *command.Env, c *client.Client, args []string) (*client.DurableTurn, error) {
	at := place{args[0], args[1]}
	list, err := turnsOf(ctx, c, at)
	if err != nil {
		return nil, err
	}
	noteMissing(env.Out, list.MissingNodes)

	id := ""
	if len(args) > 2 {
		named, err := findTurn(ctx, c, at, list.Turns, args[2])
		if err != nil {
			return nil, err
		}
		id = named.ID
	}

	failures := slices.DeleteFunc(list.Turns, func(t client.DurableTurn) bool { return t.Result != durablekeys.TurnFailed || (id != "" && t.ID != id) })
	switch {
	case len(failures) == 0 && id != "":
		return nil, fsm.Errorf(fsm.NotFound, "", "", "the turn has not failed, and nodes keep only the JSON of failed turns")
	case len(failures) == 0:
		return nil, fsm.Errorf(fsm.NotFound, "", "", "the key's history has no failed turn").
			WithHint("a message fails at its receiver; `paceline durable turns %s` lists the failed turns of all keys", args[0])
	}

	for _, t := range slices.Backward(failures) {
		if t.Savable {
			return &t, nil
		}
	}
	return &failures[len(failures)-1], nil // the server says why it cannot be saved
}

package durablecmd

import (
	"bytes"
	"context"
	"encoding/base64"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// changeOf returns a change of a key, which need not be text.
func changeOf(key string, action durablekeys.Action) client.DurableChange {
	change := client.DurableChange{Action: string(action)}
	change.Key, change.KeyBase64 = textOrBase64(key)
	return change
}

func textOrBase64(key string) (text, encoded string) {
	if utf8.ValidString(key) {
		return key, ""
	}
	return "", base64.StdEncoding.EncodeToString([]byte(key))
}

// apply makes one change.
func apply(ctx context.Context, c *client.Client, group string, change client.DurableChange) (client.DurableChangeResult, error) {
	result := c.ChangeDurableKeys(ctx, group, change)[0]
	if result.Problem != nil {
		return result, result.Problem
	}
	return result, nil
}

// isMissing reports whether a key is known to have no values and no alarm, as a misspelled one has.
func isMissing(ctx context.Context, c *client.Client, group, key string) bool {
	summary, err := summaryOf(ctx, c, group, key)
	return err == nil && summary.Revision == 0
}

// conditionFlag adds --if-revision, and returns a function that gives its value; nil if it is not set.
func conditionFlag(cmd *cobra.Command) func() *uint64 {
	revision := cmd.Flags().Uint64("if-revision", 0, "fail unless the key has this revision; 0 if it must not exist")
	return func() *uint64 {
		if !cmd.Flags().Changed("if-revision") {
			return nil
		}
		return revision
	}
}

func durableSet(env *command.Env) *cobra.Command {
	var condition func() *uint64
	cmd := env.Verb("set GROUP KEY JSON", "Set or delete values of a durable key",
		`paceline durable set bank anna '{"balance": 95, "note": null}'`+"\npaceline durable set bank anna - --if-revision 7 < values.json", command.Exactly(3),
		func(ctx context.Context, c *client.Client, args []string) (err error) {
			change := changeOf(args[1], durablekeys.Set)
			change.IfRevision = condition()
			if change.Values, err = readValues(env, args[2]); err != nil {
				return err
			}

			result, err := apply(ctx, c, args[0], change)
			if err != nil {
				return err
			}
			return env.Out.Say("key %s has revision %d", output.Abbreviate(args[1]), result.Revision)
		})
	cmd.Long = cmd.Short + ".\n\nThe argument is a JSON object, or - to read it from standard input. null deletes a value, and those that you omit stay.\nThe program is not asked, so it must be able to read what you write."
	condition = conditionFlag(cmd)
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

// readValues decodes the object that an argument has, or standard input for "-".
func readValues(env *command.Env, arg string) (_ []client.DurableValue, err error) {
	text := []byte(arg)
	if arg == "-" {
		if text, err = textfile.Read(env.In.Stdin, command.InputName(arg), durablekeys.MaxBody); err != nil {
			return nil, err
		}
	}

	text = bytes.TrimSpace(text)
	if err := valuejson.CheckObject(text); err != nil {
		return nil, &exit.UsageError{Text: "cannot read the values: " + err.Error(), Hint: `write them as in '{"balance": 95}'`}
	}
	values, err := valuejson.AppendValues(nil, text)
	return ViewValues(values), err
}

// ViewValues converts the values of a key to the form that the API uses.
func ViewValues(values []durablekeys.Value) []client.DurableValue {
	views := make([]client.DurableValue, len(values))
	for n, v := range values {
		views[n] = client.DurableValue{Name: v.Name, JSON: string(v.JSON)}
	}
	return views
}

func durableRing(env *command.Env) *cobra.Command {
	return alarmVerb(env, "ring", "Deliver the alarm of a durable key now, also if it is parked", durablekeys.RingAlarm, "is due")
}

func durableCancel(env *command.Env) *cobra.Command {
	cmd := alarmVerb(env, "cancel", "Cancel the alarm of a durable key", durablekeys.CancelAlarm, "is cancelled")
	cmd.Long = cmd.Short + ".\n\nTo cancel its tasks, use paceline durable cancel-tasks."
	return cmd
}

func alarmVerb(env *command.Env, name, short string, action durablekeys.Action, outcome string) *cobra.Command {
	var condition func() *uint64
	cmd := env.Verb(name+" GROUP KEY", short, "paceline durable "+name+" auction 42", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			change := changeOf(args[1], action)
			change.IfRevision = condition()
			result, err := apply(ctx, c, args[0], change)
			if action == durablekeys.CancelAlarm && client.CodeOf(err) == fsm.NotFound && result.Problem.Hint == "" {
				result.Problem.Hint = "to cancel a key's tasks, use `paceline durable cancel-tasks`"
			}
			if err != nil {
				return err
			}
			return env.Out.Say("the alarm of key %s %s", output.Abbreviate(args[1]), outcome)
		})
	condition = conditionFlag(cmd)
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

package durablecmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// shownMessages is how many of the backup's messages a restore prints, unless -o wide asks for all.
const shownMessages = 20

// restore brings keys back from a backup.
type restore struct {
	env *command.Env
	// named has the keys that the user has named. Without any, prefix selects.
	named         map[string]bool
	prefix, from  string
	isDryRun, yes bool
	// erased has the keys that are left out, unless includesErased is set.
	erased         map[string]bool
	includesErased bool
	alarms         alarmRule

	// What the backup has of the selected keys.
	keys, overdueAlarms, messages, tasks int
	// firstAlarm is the earliest of their alarms, and firstAlarmKey is its key.
	firstAlarm    time.Time
	firstAlarmKey string
}

func durableRestore(env *command.Env) *cobra.Command {
	r := &restore{env: env, erased: map[string]bool{}}
	var keyFile *string
	cmd := env.Verb("restore GROUP FILE [KEY...]", "Bring durable keys back from a backup, while the others keep serving",
		"paceline durable restore bank paceline.backup anna ben --recovery-key-file recovery.key --dry-run\n"+
			"paceline durable restore bank paceline.backup --prefix shop- --recovery-key-file recovery.key", command.Args(cobra.MinimumNArgs(2)),
		func(ctx context.Context, c *client.Client, args []string) error {
			if (len(args) > 2) == (r.prefix != "") { // an unset variable must not restore all
				return &exit.UsageError{
					Text: "name the keys, or select them with --prefix",
					Hint: "to replace all keys: paceline backup restore FILE --only keyspace/" + fsm.DurableDataName(args[0]),
				}
			}
			r.named = map[string]bool{}
			for _, key := range args[2:] {
				r.named[key] = true
			}

			b, err := openSavedKeys(ctx, env, args[1], *keyFile, cmp.Or(r.from, args[0]))
			if err != nil {
				return err
			}
			defer b.close()
			return r.run(ctx, c, args[0], b)
		})
	cmd.Long = cmd.Short + ".\n\nEach key gets the values and the alarm that it has in the backup, as a whole or not at all. Keys that the backup lacks stay.\n" +
		"Live receipts and messages stay too, and the backup's messages are only listed.\nKeys that were erased after the backup are left out.\n" +
		"A key whose alarm is overdue is refused, because that alarm may have rung since the backup.\n" +
		"This command decrypts the file itself, so the recovery key reaches no node."

	keyFile = command.RecoveryKeyFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&r.prefix, "prefix", "", "restore all keys with this prefix")
	f.StringVar(&r.from, "from", "", "the name of the group in the backup, if it is another")
	f.BoolVar(&r.includesErased, "include-erased", false, "also restore keys that the cluster has erased since the backup")
	r.alarms.addFlag(cmd)
	f.BoolVar(&r.isDryRun, "dry-run", false, "change nothing, and show the differences")
	f.BoolVarP(&r.yes, "yes", "y", false, "do not ask for confirmation")
	return env.Complete(cmd, durableGroupNames)
}

func (r *restore) selects(key string) bool {
	if len(r.named) > 0 {
		return r.named[key]
	}
	return strings.HasPrefix(key, r.prefix) && !r.erased[key]
}

func (r *restore) run(ctx context.Context, c *client.Client, group string, b *savedKeys) error {
	erasures, err := r.newErasureCheck(ctx, c, group, b)
	if err != nil {
		return err
	}
	if err := r.skipErased(ctx, erasures); err != nil {
		return err
	}
	if err := r.survey(ctx, b); err != nil {
		return err
	}

	effects := r.effects(group, b.contents.Summary.CreatedAt)
	if r.isDryRun {
		r.env.Out.NoteLines("%s", strings.Join(effects, "\n"))
		return r.transfer(ctx, c, group, b)
	}

	if err := r.checkAlarms(); err != nil {
		return err
	}
	if err := r.env.In.Confirm(ctx, group, r.yes, effects); err != nil {
		return err
	}
	if err := r.skipErased(ctx, erasures); err != nil { // the prompt may have waited for long
		return err
	}
	if err := r.checkAlarms(); err != nil {
		return err
	}

	transferErr := r.transfer(ctx, c, group, b)
	erasedErr := erasures.checkNoneErased(ctx)
	if transferErr != nil && erasedErr != nil && ctx.Err() == nil {
		r.env.Out.Notef("warning: %v", erasedErr)
	}
	return cmp.Or(transferErr, erasedErr)
}

func (r *restore) transfer(ctx context.Context, c *client.Client, group string, b *savedKeys) error {
	t := transfer{overwrites: true, isDryRun: r.isDryRun, includesErased: true} // selects leaves out the keys that were erased after the backup
	return t.run(ctx, r.env.Out, c, group, func(take func(*durablekeys.Whole) error) error {
		return b.read(ctx, r.selects, func(w *durablekeys.Whole) error {
			if !w.Exists() {
				return nil
			}
			return take(w)
		})
	})
}

// survey counts the selected keys, and lists their messages. It fails if the backup lacks a key that the user has named.
func (r *restore) survey(ctx context.Context, b *savedKeys) error {
	missing := maps.Clone(r.named)
	err := b.read(ctx, r.selects, func(w *durablekeys.Whole) error {
		r.listMessages(w)
		r.tasks += w.Tasks
		if !w.Exists() {
			return nil
		}

		delete(missing, w.Key)
		r.keys++
		r.recordAlarm(w)
		return nil
	})

	switch id := b.contents.Summary.ID; {
	case err != nil:
		return err
	case len(missing) > 0:
		return fsm.Errorf(fsm.NotFound, "backup", id, "lacks %d of the keys, such as %.100q", len(missing), slices.Min(slices.Collect(maps.Keys(missing)))).
			WithHint("nothing was changed; leave those keys out, or use `paceline durable delete` if they should not exist")
	case r.keys == 0:
		return fsm.Errorf(fsm.NotFound, "backup", id, "has no key that begins with %.100q", r.prefix)
	}
	return nil
}

func (r *restore) recordAlarm(w *durablekeys.Whole) {
	if w.Alarm.IsZero() {
		return
	}

	if w.Alarm.Before(time.Now()) {
		r.overdueAlarms++
	}
	if r.firstAlarm.IsZero() || w.Alarm.Before(r.firstAlarm) {
		r.firstAlarm, r.firstAlarmKey = w.Alarm, w.Key
	}
}

// checkAlarms checks the earliest alarm, which is overdue if any is.
func (r *restore) checkAlarms() error {
	return r.alarms.check(r.firstAlarmKey, r.firstAlarm)
}

func (r *restore) listMessages(w *durablekeys.Whole) {
	out := r.env.Out
	isWide := out.Format == "wide"
	for _, m := range w.Messages {
		r.messages++
		if r.messages <= shownMessages || isWide {
			out.Notef("message in the backup: from %s to %s, due %s: %s", output.Abbreviate(w.Key), receiverText(m.ToGroup, m.To), alarmText(m.Due), abbreviateJSON(m.JSON, isWide))
		}
	}
}

// effects describes the restore for its confirmation.
func (r *restore) effects(group string, savedAt time.Time) []string {
	lines := []string{
		fmt.Sprintf("This returns %s of group %s to %s. Their later writes are lost.", format.Count(r.keys, "key"), group, r.env.Out.Stamp(savedAt)),
		"warning: a later transfer between one of these keys and another is undone on one side only",
	}
	if r.overdueAlarms > 0 {
		lines = append(lines, fmt.Sprintf("warning: overdue alarms need --ring-overdue-alarms, because they ring at once, and the tasks that they start get new IDs: %d", r.overdueAlarms))
	}
	if r.messages > 0 {
		lines = append(lines, fmt.Sprintf("note: the messages and timers that these keys had waiting in the backup are not sent: %d; -o wide lists all", r.messages))
	}
	if r.tasks > 0 {
		lines = append(lines, fmt.Sprintf("warning: the tasks that these keys had in the backup are not started, so the keys get no results for them: %d", r.tasks))
	}
	return lines
}

package setasidecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// consent says which keys may be written back beside the undone ones.
type consent struct{ missing, overwrite, lostMessages, erased bool }

// result counts the keys of a restore.
type result struct {
	// Restored keys were written or deleted. WrittenMeanwhile had another revision by then, and were left alone.
	Restored         int `json:"restored"`
	WrittenMeanwhile int `json:"writtenMeanwhile"`
	// The others were not tried.
	Missing      int `json:"skippedMissing"`
	Changed      int `json:"skippedChanged"`
	Ambiguous    int `json:"skippedAmbiguous"`
	LostMessages int `json:"skippedLostMessages"`
	Erased       int `json:"skippedErased"`
}

// choose returns the keys to write, and counts the others. Any durable key may be one side of a transfer: nothing records
// whether its group had turns when the writes were lost.
func (c consent) choose(found []client.SetAsideKey, isDurable bool) (chosen []client.SetAsideKey, r result) {
	for n, k := range found {
		isRepeated := n > 0 && exactKey(&found[n-1]) == exactKey(&k)
		switch {
		case isRepeated:
		case k.Ambiguous:
			r.Ambiguous++
		case k.State == client.KeyMissing && !c.missing && !c.overwrite:
			r.Missing++
		case k.State != client.KeyUndone && k.State != client.KeyMissing && !c.overwrite:
			r.Changed++
		case isDurable && !c.lostMessages:
			r.LostMessages++
		default:
			chosen = append(chosen, k)
		}
	}
	return chosen, r
}

func restore(env *command.Env) *cobra.Command {
	var selected selection
	var allowed consent
	var ignoresSilence bool
	cmd := env.Verb("restore KEYSPACE", "Write keys back from the copies that were set aside",
		"paceline set-aside restore orders\npaceline set-aside restore cart-data --ignore-lost-messages\npaceline set-aside restore orders --key anna --overwrite", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			found, compared, err := selected.compare(ctx, env.Out, c, args[0])
			if err != nil {
				return err
			}
			if len(compared.SilentNodes) > 0 && selected.copy == "" && !ignoresSilence {
				return fsm.Errorf(fsm.Unavailable, "", "", "%s with newer versions; nothing was written", describeSilence(compared)).
					WithHint("start or upgrade those nodes, or add --ignore-silent-nodes")
			}

			k, err := c.GetKeyspace(ctx, args[0])
			if err != nil {
				return err
			}
			if k.Multi() && !allowed.overwrite {
				return fsm.Errorf(fsm.NotOffered, "keyspace", k.Name, "accepts writes on every replica, so a restore cannot leave later writes alone").
					WithHint("choose the keys with --key or --prefix, and add --overwrite")
			}

			noteUnlisted(env.Out, selected.keys, found)
			chosen, r := allowed.choose(found, k.IsDurable())
			if err := r.writeBack(ctx, env.Out, c, k, chosen, allowed); err != nil {
				env.Out.Notef("restored %d of %s; fix the error, and run the same command again", r.Restored, format.Count(len(chosen), "key"))
				return err
			}
			if err := r.print(env.Out, k.Name); err != nil || !k.IsDurable() {
				return err
			}
			return r.checkTransfers(k, allowed)
		})
	cmd.Long = cmd.Short + `.

By default, it writes back only the keys that "paceline set-aside diff" lists as undone. If the undone write was a
deletion, the key is deleted again. A key that somebody writes meanwhile is left alone, so the command is safe to repeat.

Durable keys are written only with --ignore-lost-messages. Each gets its values and its alarm back, as a whole, but not
its messages and receipts. So a transfer that was under way can be lost or count twice, and so can one with a key that
is skipped or not selected. A key that the cluster has erased is skipped. The command fails if it has skipped a durable key.

Afterwards, "paceline set-aside acknowledge" ends the finding keys_lost.`
	selected.addFlags(cmd)
	cmd.Flags().BoolVar(&allowed.missing, "missing", false, "also write missing keys, which a client may have deleted since")
	cmd.Flags().BoolVar(&allowed.overwrite, "overwrite", false, "also write missing and changed keys; this destroys their later writes")
	cmd.Flags().BoolVar(&allowed.lostMessages, "ignore-lost-messages", false, "write durable keys, whose messages do not come back; a transfer may then be lost, or count twice")
	cmd.Flags().BoolVar(&allowed.erased, "include-erased", false, "also write durable keys that the cluster has erased")
	cmd.Flags().BoolVar(&ignoresSilence, "ignore-silent-nodes", false, "write although nodes that may have newer copies do not respond")
	return env.Complete(cmd, keyspaceNames)
}

// noteUnlisted names the keys that were asked for, and have nothing to write back.
func noteUnlisted(out *output.Printer, keys []string, found []client.SetAsideKey) {
	for _, key := range keys {
		if !slices.ContainsFunc(found, func(k client.SetAsideKey) bool { return exactKey(&k) == key }) {
			out.Notef("no copy has a lost version of key %s", output.Abbreviate(key))
		}
	}
}

// checkTransfers returns an error if a durable key was skipped, because it may be the other side of a transfer.
func (r result) checkTransfers(k *fsm.Keyspace, allowed consent) error {
	skipped := r.WrittenMeanwhile + r.Missing + r.Changed + r.Ambiguous + r.LostMessages + r.Erased
	switch {
	case skipped == 0:
		return nil
	case allowed.lostMessages:
		return fsm.Errorf(fsm.Conflict, "keyspace", k.Name, "still differs in %s; a transfer between a skipped key and a restored one is now on one side only", format.Count(skipped, "key")).
			WithHint("keep the copies, and compare with paceline set-aside diff %s -o json; then correct those keys with paceline durable set, or add the flags above", k.Name)
	}
	return fsm.Errorf(fsm.Conflict, "keyspace", k.Name, "has durable keys, whose lost writes may be transfers between keys; nothing was written, and the copies stay").
		WithHint(choices, k.Name, k.Durable)
}

// choices is the hint for durable keys, with the names of their keyspace and their group.
const choices = `choose one of these:
  write the keys back with --ignore-lost-messages: a transfer returns whole if it had arrived and both of its keys are written; one that was under way, or has a skipped key, can be lost or count twice. If group %[2]s has never had turns, it has no transfers
  keep the live keys with paceline set-aside acknowledge %[1]s: their acknowledged writes stay lost, and a transfer stays on one side if only one of its keys has lost it`

func (r result) print(out *output.Printer, keyspace string) error {
	text := fmt.Sprintf("restored %s of keyspace %s\n", format.Count(r.Restored, "key"), keyspace)
	for _, left := range []struct {
		count int
		why   string
	}{
		{r.WrittenMeanwhile, "written meanwhile; compare again"},
		{r.Missing, "missing, and maybe deleted since; write back with --missing"},
		{r.Changed, "changed, and maybe written since; write back with --overwrite"},
		{r.Ambiguous, "the copies disagree; choose one with --copy"},
		{r.LostMessages, "messages may be lost; write back with --ignore-lost-messages"},
		{r.Erased, "erased, maybe after the copy was made; write back with --include-erased"},
	} {
		if left.count > 0 {
			text += fmt.Sprintf("skipped %s: %s\n", format.Count(left.count, "key"), left.why)
		}
	}
	return out.Report(out.Stdout, r, keyspace, text)
}

package setasidecmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// selection chooses the copies and the keys of a comparison.
type selection struct {
	copy, prefix string
	keys         []string
}

func (s *selection) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&s.keys, "key", nil, "only this key (repeatable)")
	cmd.Flags().StringVar(&s.prefix, "prefix", "", "only keys with this prefix")
	cmd.Flags().StringVar(&s.copy, "copy", "", "only the copies of a NODE, or the copy NODE/NAME; by default, all that are not acknowledged")
	cmd.MarkFlagsMutuallyExclusive("key", "prefix")
	command.CompleteNothing(cmd, "key", "prefix", "copy")
}

func (s *selection) has(key string) bool {
	return strings.HasPrefix(key, s.prefix) && (len(s.keys) == 0 || slices.Contains(s.keys, key))
}

// compare returns the selected keys that differ, sorted, and the copies that were compared.
func (s *selection) compare(ctx context.Context, out *output.Printer, c *client.Client, keyspace string) ([]client.SetAsideKey, *client.SetAsideList, error) {
	var found []client.SetAsideKey
	out.Progress("comparing the copies with keyspace %s", keyspace)
	compared, err := c.DiffSetAside(ctx, keyspace, func(k client.SetAsideKey) error {
		if !s.has(exactKey(&k)) {
			return nil
		}

		found = append(found, k)
		if len(found)%progressEvery == 0 {
			out.Progress("comparing the copies with keyspace %s: %d keys differ so far", keyspace, len(found))
		}
		return nil
	}, client.WithFilter("copy", s.copy))
	out.Progress("")
	if err != nil {
		return nil, nil, err
	}

	if len(compared.Items) == 0 {
		warnOfSilence(out, compared)
		return nil, nil, fsm.Errorf(fsm.NotFound, "keyspace", keyspace, "has no copy to compare").
			WithHint("see paceline set-aside list %s; an acknowledged copy counts only if --copy names it or its node", keyspace)
	}
	slices.SortStableFunc(found, func(a, b client.SetAsideKey) int { return strings.Compare(exactKey(&a), exactKey(&b)) })
	return found, compared, nil
}

func exactKey(k *client.SetAsideKey) string { return output.ExactKey(k.Key, k.KeyBase64) }

func diff(env *command.Env) *cobra.Command {
	var chosen selection
	cmd := env.Verb("diff KEYSPACE", "List the keys that differ from the copies that were set aside",
		"paceline set-aside diff orders\npaceline set-aside diff cart-data --key anna -o json", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			found, compared, err := chosen.compare(ctx, env.Out, c, args[0])
			if err != nil {
				return err
			}

			warnOfSilence(env.Out, compared)
			return output.WriteList(env.Out, env.Out.Stdout, keyView(env.Out), found, "")
		})
	cmd.Long = cmd.Short + `.

Of each key, the newest version in any copy is compared with the live one. -o json shows both in full.

  undone   the live key is older than the copy's
  missing  there is no live key, and a client may have deleted it since
  changed  the live key may have been written since, by a client or by its alarm

A copy that release 0.6.0 or earlier has saved shows no deletions, and none of its keys counts as undone.`
	chosen.addFlags(cmd)
	return env.Complete(cmd, keyspaceNames)
}

func keyView(out *output.Printer) output.View[client.SetAsideKey] {
	return output.View[client.SetAsideKey]{
		Name: exactKey,
		Columns: []output.Column[client.SetAsideKey]{
			{Title: "KEY", Cell: func(k *client.SetAsideKey) string { return output.Abbreviate(exactKey(k)) }},
			{Title: "STATE", Cell: func(k *client.SetAsideKey) string { return k.State }},
			{Title: "IN THE COPY", Cell: func(k *client.SetAsideKey) string { return describeVersion(out, k.Saved, k.Live) }},
			{Title: "LIVE", Cell: func(k *client.SetAsideKey) string { return describeVersion(out, k.Live, k.Saved) }},
			{Title: "NOTE", IsOptional: true, Cell: describeDoubts},
			{Title: "COPY", Wide: true, Cell: func(k *client.SetAsideKey) string { return k.Copy }},
		},
	}
}

// describeVersion shows an ordinary value, or the parts of a durable key that the other version lacks.
func describeVersion(out *output.Printer, v, other *client.SetAsideVersion) string {
	switch {
	case v == nil:
		return "(no key)"
	case v.Base64 != "":
		return "(binary)"
	case len(v.Values) == 0 && v.Alarm.IsZero() && v.ExpiresAt.IsZero():
		return output.Abbreviate(v.Value)
	case !v.ExpiresAt.IsZero():
		return fmt.Sprintf("%s (until %s)", output.Abbreviate(v.Value), out.Stamp(v.ExpiresAt))
	}

	if other == nil {
		other = &client.SetAsideVersion{}
	}
	parts := []string{format.Count(len(v.Values), "value")}
	if own, has := firstOwnValue(v.Values, other.Values); has {
		parts = append(parts, output.Abbreviate(own.Name+"="+own.JSON))
	}
	if len(v.Index) > 0 && !slices.Equal(v.Index, other.Index) {
		parts = append(parts, "other index entries")
	}
	if !v.Alarm.IsZero() && !v.Alarm.Equal(other.Alarm) {
		parts = append(parts, "alarm "+out.Stamp(v.Alarm))
	}
	return strings.Join(parts, ", ")
}

// firstOwnValue returns the first value that another sorted list lacks, or has with other content.
func firstOwnValue(values, others []client.DurableValue) (own client.DurableValue, has bool) {
	for _, v := range values {
		at, isFound := slices.BinarySearchFunc(others, v.Name, func(o client.DurableValue, name string) int { return strings.Compare(o.Name, name) })
		if !isFound || others[at] != v {
			return v, true
		}
	}
	return own, false
}

func describeDoubts(k *client.SetAsideKey) string {
	var doubts []string
	if k.Ambiguous {
		doubts = append(doubts, "copies disagree")
	}
	if k.State == client.KeyUndone && !k.Committed {
		doubts = append(doubts, "maybe never acknowledged")
	}
	return strings.Join(doubts, "; ")
}

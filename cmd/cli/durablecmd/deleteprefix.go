package durablecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// prefixDeletion deletes the keys with a prefix, each only at the revision that was listed and confirmed.
type prefixDeletion struct {
	env           *command.Env
	prefix        string
	isDryRun, yes bool
}

func (d *prefixDeletion) run(ctx context.Context, c *client.Client, group string) error {
	out := d.env.Out
	keys, err := d.list(ctx, c, group)
	if err != nil {
		return err
	}

	var listed removal
	for n := range keys {
		listed.add(&keys[n])
	}
	if d.isDryRun {
		defer out.Notef("dry run: would delete %s", listed.describeKeys())
		return output.WriteList(out, out.Stdout, durableKeyView(out), keys, "")
	}
	if len(keys) == 0 {
		return listed.print(out, fmt.Sprintf("no key begins with %.100q", d.prefix))
	}

	effect := fmt.Sprintf("This deletes %s of group %s: all that begin with %.100q.", listed.describeKeys(), group, d.prefix)
	if err := d.env.In.Confirm(ctx, group, d.yes, []string{effect}); err != nil {
		return err
	}

	removed, err := deleteListed(ctx, out, c, group, keys)
	if err != nil {
		out.Notef("deleted %s before the error", removed.describeKeys())
		return err
	}
	if err := removed.print(out, "deleted "+removed.describeKeys()); err != nil {
		return err
	}
	return d.checkNoneRemain(ctx, c, group)
}

func (d *prefixDeletion) list(ctx context.Context, c *client.Client, group string) ([]client.DurableKey, error) {
	keys, err := command.AllPages(ctx, func(ctx context.Context, opts ...client.Option) (*client.List[client.DurableKey], error) {
		return c.ListDurableKeys(ctx, group, d.prefix, opts...)
	})

	// A node compares escaped names, so the selection does not rest on it alone.
	isOther := func(k client.DurableKey) bool { return !strings.HasPrefix(exactDurableKey(&k), d.prefix) }
	return slices.DeleteFunc(keys, isOther), err
}

// deleteListed deletes keys in batches. It skips those that have changed or have waiting messages, and stops after any other error.
func deleteListed(ctx context.Context, out *output.Printer, c *client.Client, group string, keys []client.DurableKey) (removed removal, err error) {
	defer out.Progress("")
	for batch := range slices.Chunk(keys, durablekeys.MaxRepairs) {
		out.Progress("deleted %d of %d keys", removed.Keys, len(keys))

		changes := make([]client.DurableChange, len(batch))
		for n := range batch {
			changes[n] = changeOf(exactDurableKey(&batch[n]), durablekeys.Delete)
			changes[n].IfRevision = &batch[n].Revision
		}

		for n, result := range c.ChangeDurableKeys(ctx, group, changes...) {
			switch p := result.Problem; {
			case p == nil:
				removed.add(&batch[n])
			case p.Code != fsm.StaleRevision && p.Code != fsm.Conflict:
				err = cmp.Or(err, fmt.Errorf("key %s: %w", output.Abbreviate(exactDurableKey(&batch[n])), p))
			}
		}
		if err != nil {
			return removed, err
		}
	}
	return removed, nil
}

// checkNoneRemain lists the keys again, because a request or a waiting message may also have revived a deleted one.
func (d *prefixDeletion) checkNoneRemain(ctx context.Context, c *client.Client, group string) error {
	left, err := d.list(ctx, c, group)
	if err != nil || len(left) == 0 {
		return err
	}
	return fsm.Errorf(fsm.Conflict, "group", group, "still has %s with the prefix, such as %.100q", format.Count(len(left), "key"), exactDurableKey(&left[0])).
		WithHint("such a key was written meanwhile, or has waiting messages (see paceline durable messages); run the command again, or delete it by its name")
}

package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// checkBlanks refuses a plan in which a blank field of the files removes a limit or a host.
func (f *fleet) checkBlanks(plan *fsm.Plan) error {
	changes := map[fsm.Ref][]fsm.Difference{}
	for _, planned := range plan.Items {
		changes[planned.Ref] = planned.Changes
	}

	for _, i := range f.items {
		if i.origin == nil {
			continue
		}

		ref := fsm.Ref{Kind: i.kind, Name: strings.Join(i.names, "/")}
		if err := i.origin.blanks.Check(changes[ref]); err != nil {
			return errInput(err)
		}
	}
	return nil
}

// checkBlanks refuses a write to a path if a blank field of the file removes a limit or a host. The document has the file's fields and the flags.
func (o *origin) checkBlanks(ctx context.Context, c *client.Client, path string, d document) error {
	if o == nil || !o.blanks.HasLimit() {
		return nil
	}

	stored, err := storedDocument(ctx, c, path)
	if err != nil {
		return err
	}

	isSet := func(x fsm.Difference) bool { return x.To != nil }
	return errInput(o.blanks.Check(slices.DeleteFunc(fsm.Compare(stored, d), isSet)))
}

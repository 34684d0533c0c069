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
		ref := fsm.Ref{Kind: i.kind, Name: strings.Join(i.names, "/")}
		if err := i.origin.checkInheritedBlanks(changes[ref]); err != nil {
			return errInput(err)
		}
	}
	return nil
}

// checkInheritedBlanks checks the changes against the blank fields of the document, and of the templates that it extends.
func (o *origin) checkInheritedBlanks(changes []fsm.Difference) error {
	if o == nil {
		return nil
	}
	if err := o.blanks.Check(changes); err != nil {
		return err
	}

	isOverridden := func(x fsm.Difference) bool {
		_, isWritten := o.value.LineOf(x.Field)
		return isWritten
	}
	return o.base.checkInheritedBlanks(slices.DeleteFunc(slices.Clone(changes), isOverridden))
}

// checkBlanks refuses a write to a path if a blank field of the file removes a limit or a host. The document has the file's fields and the flags.
func (o *origin) checkBlanks(ctx context.Context, c *client.Client, path string, d document) error {
	if o == nil || o.blanks.IsEmpty() {
		return nil
	}

	stored, err := storedDocument(ctx, c, path)
	if err != nil {
		return err
	}

	isSet := func(x fsm.Difference) bool { return x.To != nil }
	return errInput(o.blanks.Check(slices.DeleteFunc(fsm.Compare(stored, d), isSet)))
}

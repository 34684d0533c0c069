package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	instanceIDLength = 26 // of a ULID
	shortIDLength    = 6  // its end is random; instances launched together share the beginning
	maxCandidates    = 10
)

// shortID is the part of an instance's id that tells it from others.
func shortID(id string) string { return id[max(0, len(id)-shortIDLength):] }

// instanceVerb is [app.verb] for one instance, whose id may be shortened.
func (a *app) instanceVerb(use, short, example string, run func(ctx context.Context, c *client.Client, args []string) error) *cobra.Command {
	cmd := a.verb(use, short, example, exactly(1), func(ctx context.Context, c *client.Client, args []string) error {
		id, err := wholeID(ctx, c, args[0])
		if err != nil {
			return err
		}
		return run(ctx, c, []string{id})
	})
	return a.live(cmd, instanceIDs)
}

// wholeID finds the one instance whose id begins or ends with what the user has
// typed. What fits none is returned as it is: the server says that it does not
// exist.
func wholeID(ctx context.Context, c *client.Client, typed string) (string, error) {
	typed = strings.TrimPrefix(typed, "…") // as the web UI shortens it
	if typed == "" || len(typed) >= instanceIDLength {
		return typed, nil
	}
	l, err := c.ListInstances(ctx, client.WithFilter("id", strings.ToUpper(typed)), client.WithLimit(maxCandidates))
	if err != nil || len(l.Items) == 0 {
		return typed, err
	}
	if len(l.Items) == 1 {
		return l.Items[0].ID, nil
	}
	p := &client.Problem{
		Title: "Ambiguous", Code: fsm.Invalid, Detail: fmt.Sprintf("%q matches more than one instance", typed), Hint: "use a longer prefix or suffix of the ID",
	}
	for _, i := range l.Items {
		p.Errors = append(p.Errors, fsm.FieldError{Field: i.ID, Message: fmt.Sprintf("in group %s, %s on %s", i.Group, i.State, i.Node)})
	}
	return "", p
}

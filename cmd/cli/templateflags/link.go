package templateflags

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// linkFields are the flags of a template's links.
func linkFields(cmd *cobra.Command, f *spec.Fields) {
	cmd.Flags().StringArray("link", nil, "admit instances to an internal service, and give them its address as NAME_HOST, NAME_PORT and, for HTTP, NAME_URL "+
		"(GROUP or GROUP=NAME, repeatable; other links stay)")
	cmd.Flags().StringArray("unlink", nil, "remove the link to a group (repeatable)")

	for _, flag := range []string{"link", "unlink"} {
		f.Tie(cmd, flag, "links", func(c *cobra.Command) (any, error) { return readLinks(c) })
		command.CompleteNothing(cmd, flag)
	}
}

// ChangesLinks reports whether --link or --unlink is given.
func ChangesLinks(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("link") || cmd.Flags().Changed("unlink")
}

// readLinks returns the links that --link names.
func readLinks(cmd *cobra.Command) ([]fsm.Link, error) {
	added, _ := cmd.Flags().GetStringArray("link")
	removed, _ := cmd.Flags().GetStringArray("unlink")

	for _, group := range removed {
		if !fsm.ValidName(group) {
			return nil, fmt.Errorf("--unlink must be the name of one group, not %q", group)
		}
	}

	links := []fsm.Link{}
	for _, text := range added {
		group, as, isRenamed := strings.Cut(text, "=")
		link := fsm.Link{Group: group, As: as}
		switch {
		case !fsm.ValidName(group) || (isRenamed && as == ""):
			return nil, fmt.Errorf("--link must be GROUP or GROUP=NAME, such as db or db=POSTGRES, not %q", text)
		case slices.Contains(removed, group):
			return nil, fmt.Errorf("--link and --unlink both name %s; --link alone replaces the link to that group", group)
		case !slices.Contains(links, link):
			links = append(links, link)
		}
	}
	return links, nil
}

// MergeLinks merges --link and --unlink into the links of base, which is empty for a new template. A patch replaces a list
// as a whole.
func MergeLinks(out *output.Printer, cmd *cobra.Command, base *fsm.Template, patch spec.Document) error {
	if !ChangesLinks(cmd) {
		return nil
	}
	added, err := readLinks(cmd)
	if err != nil {
		return err
	}

	links := removeNamed(out, cmd, "unlink", base.Links, linksTo, "note: there is no link to %s")

	// Links that are named again keep their place, so that repeating a command makes no new version.
	isRenamed := func(l fsm.Link) bool {
		return slices.ContainsFunc(added, linksTo(l.Group)) && !slices.Contains(added, l)
	}
	links = slices.DeleteFunc(links, isRenamed)
	for _, l := range added {
		if !slices.Contains(links, l) {
			links = append(links, l)
		}
	}

	patch["links"] = links
	if len(links) == 0 {
		patch["links"] = nil
	}
	return nil
}

func linksTo(group string) func(fsm.Link) bool {
	return func(l fsm.Link) bool { return l.Group == group }
}

// NeedsBase reports whether the flags change links, volumes, variables or handles in a way that depends on the template as it is.
func NeedsBase(cmd *cobra.Command, patch spec.Document) bool {
	return ChangesLinks(cmd) || changesMounts(cmd) || dependsOnVariables(cmd, patch) || cmd.Flags().Changed("handles")
}

// MergeWithStored merges the flags that change variables, volumes and links with the stored template.
func MergeWithStored(ctx context.Context, out *output.Printer, c *client.Client, cmd *cobra.Command, name string, patch spec.Document) error {
	if !NeedsBase(cmd, patch) {
		return nil
	}

	t, err := c.GetTemplate(ctx, name, command.Strong)
	if err != nil {
		return err
	}
	WarnOfDroppedHandles(out, cmd, t)
	if err := MergeVariables(out, cmd, t, patch); err != nil {
		return err
	}
	if err := MergeVolumes(out, cmd, t, patch); err != nil {
		return err
	}
	return MergeLinks(out, cmd, t, patch)
}

// removeNamed returns a list without the entries that a repeatable flag names. For a name that matches no entry, it prints a note
// with the format missing.
func removeNamed[T any](out *output.Printer, cmd *cobra.Command, flag string, list []T, matches func(string) func(T) bool, missing string) []T {
	names, _ := cmd.Flags().GetStringArray(flag)
	list = slices.Clone(list)
	for _, name := range names {
		if !slices.ContainsFunc(list, matches(name)) {
			out.Notef(missing, name)
		}
		list = slices.DeleteFunc(list, matches(name))
	}
	return list
}

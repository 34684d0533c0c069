package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// linkFields are the flags of a template's links.
func linkFields(cmd *cobra.Command, f *fields) {
	cmd.Flags().StringArray("link", nil, "give instances the address of an internal service as NAME_HOST, NAME_PORT and, for HTTP, NAME_URL "+
		"(GROUP or GROUP=NAME, repeatable; other links stay)")
	cmd.Flags().StringArray("unlink", nil, "remove the link to a group (repeatable)")

	for _, flag := range []string{"link", "unlink"} {
		f.tie(cmd, flag, "links", func(c *cobra.Command) (any, error) { return readLinks(c) })
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.NoFileCompletions)
	}
}

func changesLinks(cmd *cobra.Command) bool {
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

// keepLinks merges --link and --unlink into the links of base, which is nil for a new template. A patch replaces a list
// as a whole.
func (a *app) keepLinks(cmd *cobra.Command, base *fsm.Template, patch document) error {
	added, err := readLinks(cmd)
	if err != nil {
		return err
	}

	var links []fsm.Link
	if base != nil {
		links = slices.Clone(base.Links)
	}

	removed, _ := cmd.Flags().GetStringArray("unlink")
	for _, group := range removed {
		if !slices.ContainsFunc(links, linksTo(group)) {
			_, _ = printf(a.Err, "note: there is no link to %s\n", group)
		}
		links = slices.DeleteFunc(links, linksTo(group))
	}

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

// completeTemplatePatch completes the fields of an update, by the template as it is.
func (a *app) completeTemplatePatch(ctx context.Context, c *client.Client, cmd *cobra.Command, name string, patch document) error {
	if !changesLinks(cmd) && !changesMounts(cmd) && !dependsOnVariables(cmd, patch) {
		return nil
	}

	t, err := c.GetTemplate(ctx, name, strong)
	if err != nil {
		return err
	}
	if err := a.keepVariables(cmd, t, patch); err != nil {
		return err
	}
	if err := a.keepMounts(cmd, t, patch); err != nil || !changesLinks(cmd) {
		return err
	}
	return a.keepLinks(cmd, t, patch)
}

// completeLinks merges a deploy's --link and --unlink into the links of the version that it changes.
func (d *deployment) completeLinks(ctx context.Context, cmd *cobra.Command) error {
	if !changesLinks(cmd) {
		return nil
	}

	change, err := d.readTemplate(ctx)
	if err != nil {
		return err
	}
	return d.keepLinks(cmd, change.Base, d.template)
}

// printPrivateServices ends a deploy that has created a group, or has named its internal service or links.
func (d *deployment) printPrivateServices(ctx context.Context, cmd *cobra.Command, g *fsm.Group) error {
	if d.before == nil || cmd.Flags().Changed("internal") {
		if err := d.printInternal(g); err != nil {
			return err
		}
	}
	if !changesLinks(cmd) {
		return nil
	}
	return d.printLinks(ctx, d.c, g)
}

// printLinks lists the variables that a group's instances get from links. It omits what the token cannot read.
func (a *app) printLinks(ctx context.Context, c *client.Client, g *fsm.Group) error {
	if !a.human() {
		return nil
	}
	t, err := c.GetTemplateVersion(ctx, g.Template, g.Version)
	if err != nil {
		return nil
	}

	for _, l := range t.Links {
		text := "linked to " + l.Group
		target, err := c.GetGroup(ctx, l.Group)
		if err == nil && target.Service.IsInternal() {
			to := target.Service.Internal
			text += fmt.Sprintf(" (port %s): %s", to, strings.Join(l.Variables(to), ", "))
		}
		if err := a.said("%s", text); err != nil {
			return err
		}
	}
	return nil
}

// linksOf lists a template's links as --link spells them.
func linksOf(t *fsm.Template) string {
	var list []string
	for _, l := range t.Links {
		list = append(list, strings.TrimSuffix(l.Group+"="+l.As, "="))
	}
	return dash(strings.Join(list, ","))
}

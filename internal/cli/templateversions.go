package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func templateVersions(a *app) *cobra.Command {
	cmd := listVerb(a, "versions NAME", "List the retained versions of a template", "paceline template versions web", exactly(1), templateView(a),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[fsm.Template], error) {
			return c.TemplateVersions(ctx, args[0], opts...)
		})
	return a.live(cmd, templateNames)
}

func templateDiff(a *app) *cobra.Command {
	cmd := a.verb("diff NAME FROM TO", "Show the differences between two versions of a template", "paceline template diff web 7 8", exactly(3),
		func(ctx context.Context, c *client.Client, args []string) (err error) {
			var versions [2]int
			for k, text := range args[1:] {
				if versions[k], err = strconv.Atoi(strings.TrimPrefix(text, "v")); err != nil {
					return usagef("invalid version number %q", text)
				}
			}
			list, err := c.DiffTemplate(ctx, args[0], versions[0], versions[1])
			switch {
			case err != nil:
				return err
			case !a.human():
				return showList(a, a.Out, view[fsm.Difference]{name: func(d *fsm.Difference) string { return d.Field }}, list.Items, "")
			case len(list.Items) == 0:
				return a.said("the versions are identical")
			}
			for _, d := range list.Items {
				_, _ = fmt.Fprintln(a.Out, clean(d.String()))
			}
			return nil
		})
	return a.live(cmd, templateNames, versionNumbers, versionNumbers)
}

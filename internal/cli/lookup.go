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

// lister reads a page of a list that takes no arguments.
type lister[T any] func(*client.Client, context.Context, ...client.Option) (*client.List[T], error)

// all reads every page.
func (list lister[T]) all(ctx context.Context, c *client.Client, opts ...client.Option) ([]T, error) {
	return allPages(ctx, func(ctx context.Context, opts ...client.Option) (*client.List[T], error) {
		return list(c, ctx, opts...)
	}, opts...)
}

func allPages[T any](ctx context.Context, read func(context.Context, ...client.Option) (*client.List[T], error), opts ...client.Option) (items []T, err error) {
	for item, err := range client.Pages(ctx, read, append(opts, client.WithLimit(maxPage))...) {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// findListed returns one item of a noun that the API only lists.
func findListed[T any](ctx context.Context, c *client.Client, noun, name string, v view[T], list lister[T]) (*T, error) {
	items, err := list.all(ctx, c, strong)
	if err != nil {
		return nil, err
	}

	for k := range items {
		if v.name(&items[k]) == name {
			return &items[k], nil
		}
	}
	return nil, &client.Problem{
		Title: "Not found", Code: fsm.NotFound,
		Detail: fmt.Sprintf("%s %q: does not exist", noun, name), Hint: "see `paceline " + noun + " list`",
	}
}

// getListed makes the verb get of a noun that the API only lists.
func getListed[T any](a *app, noun, use, short, example string, v view[T], list lister[T]) *cobra.Command {
	cmd := a.verb(use, short, example, exactly(1), showing(a, v, func(ctx context.Context, c *client.Client, args []string) (*T, error) {
		return findListed(ctx, c, noun, args[0], v, list)
	}))
	return a.live(cmd, listedNames(v, list))
}

// groupLister reads a page of what belongs to one group.
type groupLister[T any] func(c *client.Client, ctx context.Context, group string, opts ...client.Option) (*client.List[T], error)

// across reads all items of some groups. A group that was deleted meanwhile has none.
func (list groupLister[T]) across(ctx context.Context, c *client.Client, groups []client.GroupItem, opts ...client.Option) (items []T, err error) {
	for _, g := range groups {
		more, err := allPages(ctx, func(ctx context.Context, opts ...client.Option) (*client.List[T], error) {
			return list(c, ctx, g.Name, opts...)
		}, opts...)
		if ignoreNotFound(err) != nil {
			return nil, err
		}
		items = append(items, more...)
	}
	return items, nil
}

// listByGroup makes "list [GROUP]" for a noun that the API lists only by group. Without a group, each row names its own.
func listByGroup[T any](a *app, short, example string, v view[T], groupOf func(*T) string, list groupLister[T]) *cobra.Command {
	var isOfAll bool

	isWideColumn := v.columns[0].title == "GROUP"
	if isWideColumn {
		v.columns = v.columns[1:]
	}
	isShown := func() bool { return isOfAll || (isWideColumn && a.output == "wide") }
	v.columns = slices.Concat([]column[T]{{title: "GROUP", cell: groupOf, when: isShown}}, v.columns)

	var cmd *cobra.Command
	cmd = listVerb(a, "list [GROUP]", short, example, checked(cobra.MaximumNArgs(1)), v,
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[T], error) {
			isOfAll = len(args) == 0
			if !isOfAll {
				return list(c, ctx, args[0], opts...)
			}

			// Names go to commands that delete or stop, and an unset variable must not make those of all groups.
			// Watching would read every group again at each change of the cluster.
			isWatched, _ := cmd.Flags().GetBool("watch")
			if a.output == "name" || isWatched {
				return nil, usagef("missing argument: GROUP, which -o name and --watch require")
			}

			groups, err := c.ListGroups(ctx, opts...)
			if err != nil {
				return nil, err
			}
			items, err := list.across(ctx, c, groups.Items)
			return &client.List[T]{Items: items, Next: groups.Next}, err
		})
	cmd.Long = cmd.Short + ".\n\nWithout GROUP, the groups are read one by one, and --limit and --cursor count groups.\n-o name and --watch require a group."
	return a.live(watchable(cmd), groupNames)
}

// groupFilter is the option for the argument of "list [GROUP]".
func groupFilter(args []string) client.Option {
	return client.WithFilter("group", strings.Join(args, ""))
}

package command

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// Reader is a call of the client that lacks only its options, such as the method ListGroups of a client.
type Reader[T any] = func(context.Context, ...client.Option) (T, error)

// lister reads a page of a list that takes no arguments.
type lister[T any] func(*client.Client, context.Context, ...client.Option) (*client.List[T], error)

// AllPages reads every page of a list.
func AllPages[T any](ctx context.Context, read Reader[*client.List[T]], opts ...client.Option) (items []T, err error) {
	for item, err := range client.Pages(ctx, read, append([]client.Option{client.WithLimit(MaxPage)}, opts...)...) {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// FindListed returns one item of a noun that the API only lists.
func FindListed[T any](ctx context.Context, c *client.Client, noun, name string, v output.View[T], list lister[T]) (*T, error) {
	items, err := AllPages(ctx, func(ctx context.Context, opts ...client.Option) (*client.List[T], error) {
		return list(c, ctx, opts...)
	}, Strong)
	if err != nil {
		return nil, err
	}

	for k := range items {
		if v.Name(&items[k]) == name {
			return &items[k], nil
		}
	}
	return nil, &client.Problem{
		Title: "Not found", Code: fsm.NotFound,
		Detail: fmt.Sprintf("%s %q: does not exist", noun, name), Hint: "see `paceline " + noun + " list`",
	}
}

// GetListed makes the verb get of a noun that the API only lists.
func GetListed[T any](env *Env, noun, use, short, example string, v output.View[T], list lister[T]) *cobra.Command {
	cmd := env.Verb(use, short, example, Exactly(1), Showing(env.Out, v, func(ctx context.Context, c *client.Client, args []string) (*T, error) {
		return FindListed(ctx, c, noun, args[0], v, list)
	}))
	return env.Complete(cmd, ListedNames(list, v.Name))
}

// GroupLister reads a page of what belongs to one group.
type GroupLister[T any] func(c *client.Client, ctx context.Context, group string, opts ...client.Option) (*client.List[T], error)

// Across reads the items of several groups. It skips a group that was deleted meanwhile.
func (list GroupLister[T]) Across(ctx context.Context, c *client.Client, groups []client.GroupItem) (items []T, err error) {
	for _, g := range groups {
		more, err := AllPages(ctx, func(ctx context.Context, opts ...client.Option) (*client.List[T], error) {
			return list(c, ctx, g.Name, opts...)
		})
		if IgnoreNotFound(err) != nil {
			return nil, err
		}
		items = append(items, more...)
	}
	return items, nil
}

// ListByGroup makes "list [GROUP]" for a noun that the API lists only by group. Without a group, each row names its own.
func ListByGroup[T any](env *Env, short, example string, v output.View[T], groupOf func(*T) string, list GroupLister[T]) *cobra.Command {
	// The column GROUP is shown for all groups, and with -o wide if the view has it.
	var listsAllGroups bool
	isWideColumn := v.Columns[0].Title == "GROUP"
	if isWideColumn {
		v.Columns = v.Columns[1:]
	}
	isShown := func() bool { return listsAllGroups || (isWideColumn && env.Out.Format == "wide") }
	v.Columns = slices.Concat([]output.Column[T]{{Title: "GROUP", Cell: groupOf, When: isShown}}, v.Columns)

	var cmd *cobra.Command
	cmd = ListVerb(env, "list [GROUP]", short, example, Args(cobra.MaximumNArgs(1)), v,
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[T], error) {
			listsAllGroups = len(args) == 0
			if !listsAllGroups {
				return list(c, ctx, args[0], opts...)
			}

			// Scripts pass names on to delete or stop, so a forgotten group must not select all groups.
			// A watch would read every group again after each change of the cluster.
			isWatched, _ := cmd.Flags().GetBool("watch")
			if env.Out.Format == "name" || isWatched {
				return nil, exit.Usagef("missing argument: GROUP, which -o name and --watch require")
			}

			groups, err := c.ListGroups(ctx, opts...)
			if err != nil {
				return nil, err
			}
			items, err := list.Across(ctx, c, groups.Items)
			return &client.List[T]{Items: items, Next: groups.Next}, err
		})
	cmd.Long = cmd.Short + ".\n\nWithout GROUP, the groups are read one by one, and --limit and --cursor count groups.\n-o name and --watch require a group."
	return env.Complete(WithWatch(cmd), GroupNames)
}

// GroupFilter returns the option that narrows a list to the optional argument of "list [GROUP]".
func GroupFilter(args []string) client.Option {
	return client.WithFilter("group", strings.Join(args, ""))
}

// PageFlags are --limit, --cursor and --all.
type PageFlags struct {
	Limit  int
	cursor string
	all    bool
}

// Add adds the flags to a command.
func (p *PageFlags) Add(c *cobra.Command) {
	c.Flags().IntVar(&p.Limit, "limit", 0, "maximum number of results")
	c.Flags().StringVar(&p.cursor, "cursor", "", "cursor for the next page, as printed with the previous one")
	c.Flags().BoolVar(&p.all, "all", false, "fetch all pages")
}

// options selects the page of --cursor and --limit.
func (p *PageFlags) options() []client.Option {
	opts := []client.Option{client.WithCursor(p.cursor)}
	if p.Limit > 0 {
		opts = append(opts, client.WithLimit(p.Limit))
	}
	return opts
}

// Pages returns a function that reads the page which the flags select, or with --all every page as one.
func Pages[T any](p *PageFlags, list Reader[*client.List[T]]) Reader[*client.List[T]] {
	return func(ctx context.Context, opts ...client.Option) (*client.List[T], error) {
		if !p.all {
			return list(ctx, append(p.options(), opts...)...)
		}

		items, err := AllPages(ctx, list, opts...)
		return &client.List[T]{Items: items}, err
	}
}

// MaxPage is the largest number of items that the API returns at once.
const MaxPage = 1000

// ListVerb makes a command that shows a list, with the flags that select its pages.
func ListVerb[T any](env *Env, use, short, example string, args cobra.PositionalArgs, v output.View[T],
	list func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[T], error),
) *cobra.Command {
	var p PageFlags
	var cmd *cobra.Command
	cmd = env.Verb(use, short, example, args, func(ctx context.Context, c *client.Client, args []string) error {
		isWatched, _ := cmd.Flags().GetBool("watch") // only a watchable list has the flag
		return WatchList(ctx, env.Out, isWatched, v, Pages(&p, func(ctx context.Context, opts ...client.Option) (*client.List[T], error) {
			return list(ctx, c, args, append(labelFilters(cmd), opts...)...)
		}))
	})
	p.Add(cmd)
	return cmd
}

// ListAll is [ListVerb] for a list that takes neither arguments nor filters.
func ListAll[T any](env *Env, use, short, example string, v output.View[T], list lister[T]) *cobra.Command {
	return ListVerb(env, use, short, example, Exactly(0), v, func(ctx context.Context, c *client.Client, _ []string, opts ...client.Option) (*client.List[T], error) {
		return list(c, ctx, opts...)
	})
}

// WithLabels gives --label to a command that [ListVerb] has made.
func WithLabels(list *cobra.Command) *cobra.Command {
	list.Flags().StringArray("label", nil, "only show those with this label, as `KEY=VALUE` or KEY; if repeated, all must match")
	return list
}

// labelFilters returns an option for each --label, if the command has that flag.
func labelFilters(list *cobra.Command) (opts []client.Option) {
	flag := list.Flags().Lookup("label")
	if flag == nil {
		return nil
	}
	for _, label := range flag.Value.(pflag.SliceValue).GetSlice() {
		opts = append(opts, client.WithLabel(label))
	}
	return opts
}

// WithWatch gives --watch to a command that [ListVerb] has made.
func WithWatch(list *cobra.Command) *cobra.Command {
	WatchFlag(list)
	return list
}

// VolumesOf reads the volumes of a group for a note, so it ignores errors.
func VolumesOf(ctx context.Context, c *client.Client, group string) []client.Volume {
	l, err := c.ListVolumes(ctx, client.WithFilter("group", group), client.WithoutSizes(), client.Once())
	if err != nil {
		return nil
	}
	return l.Items
}

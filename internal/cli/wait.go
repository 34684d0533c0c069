package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/units"
	"github.com/pacelinehq/paceline/internal/text/errtext"
)

const (
	watchEach   = 30 * time.Second
	clearScreen = "\x1b[H\x1b[2J"

	// waitToEnd is the value of a bare --wait that follows rollouts; it stands for noTimeLimit.
	waitToEnd   = "end"
	noTimeLimit = 100 * 365 * 24 * time.Hour
)

// waitFlag adds --wait[=30s] to a command; 0 means not to wait. A wrong time is
// refused with the other flags, before anything is written.
func waitFlag(c *cobra.Command, until string) *time.Duration {
	span := new(time.Duration)
	waitFlagInto(c, span, until)
	return span
}

// waitFlagInto is waitFlag for a variable that exists.
func waitFlagInto(c *cobra.Command, span *time.Duration, until string) {
	c.Flags().Func("wait", "wait until "+until+"; exit with code 3 if that takes longer than `time`", func(s string) error {
		d, err := units.ParseDuration(s)
		if s == waitToEnd && c.Flags().Lookup("wait").NoOptDefVal == s {
			d, err = noTimeLimit, nil
		}
		if err != nil || d <= 0 {
			return errors.New("must be a duration such as 30s")
		}
		*span = d
		return nil
	})
	c.Flags().Lookup("wait").NoOptDefVal = defaultWait
}

// joinWait makes --wait=30s of --wait 30s. A flag that may stand without a value
// takes the next argument for one of the command's own.
func joinWait(args []string) []string {
	out := slices.Clone(args)
	for i := 0; i+1 < len(out) && out[i] != "--"; i++ {
		if d, err := units.ParseDuration(out[i+1]); out[i] == "--wait" && err == nil && d > 0 {
			out = slices.Replace(out, i, i+2, "--wait="+out[i+1])
		}
	}
	return out
}

// await reads until done, at most for span, telling progress on a terminal.
// say describes a value; it is also what the error tells when time is over.
func await[T any](ctx context.Context, a *app, span time.Duration, index uint64,
	read func(context.Context, ...client.Option) (*T, error), done func(*T) bool, say func(*T) string,
) error {
	ctx, cancel := context.WithTimeout(ctx, span)
	defer cancel()
	last, live := "", terminal(a.Err)
	_, err := client.WaitFor(ctx, index, read, func(v *T) bool {
		text := say(v)
		if text != last && live {
			showProgress(a.Err, "%s", text)
		}
		last = text
		return done(v)
	})
	if live {
		showProgress(a.Err, "")
	}
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return &client.Problem{
			Title: "Timeout", Code: client.CodeTimeout, Detail: fmt.Sprintf("timed out after %s: %s", span, last),
			Hint: "the change continues in the background; only this command stopped waiting",
		}
	}
	return err
}

// awaitWritten waits until a group is as a write has described it.
func (a *app) awaitWritten(ctx context.Context, c *client.Client, w *written, span time.Duration) error {
	if span == 0 {
		return nil
	}
	var g fsm.Group
	if err := json.Unmarshal(w.answer.Body, &g); err != nil {
		return err
	}
	return a.awaitGroup(ctx, c, g.Name, g.Release(), span, w.answer.Index)
}

// awaitGroup waits until a group has what it wants. With a release, it fails if the
// group gives that one up.
func (a *app) awaitGroup(ctx context.Context, c *client.Client, name string, release fsm.Release, span time.Duration, index uint64) error {
	if span == 0 {
		return nil
	}

	err := checkNodeLabels(ctx, c, name)
	if err != nil {
		return err
	}

	var lost error
	var block volumeBlock
	unproven := time.Duration(0)
	read := func(ctx context.Context, opts ...client.Option) (*client.GroupStatus, error) {
		switch { // time alone changes these
		case unproven > 0:
			opts = append(opts, client.WithFilter("wait", unproven.String()))
		case !block.since.IsZero():
			opts = append(opts, client.WithFilter("wait", volumeGrace.String()))
		}
		return c.GroupStatus(ctx, name, opts...)
	}
	watched := false
	err = await(ctx, a, span, index, read,
		func(st *client.GroupStatus) bool {
			unproven = time.Duration(st.UnprovenMs) * time.Millisecond
			watched = watched || unproven > 0
			lost = cmp.Or(givenUp(st, release), block.observe(st))
			return lost != nil || st.Converged && unproven == 0 && (release.IsZero() || st.Version == release.Version)
		},
		func(st *client.GroupStatus) string {
			if st.UnprovenMs > 0 {
				return "group " + name + " has no health check; waiting until its instances have run for a few seconds"
			}
			return "group " + name + ": " + st.Explanation
		})
	if lost != nil {
		return lost
	}
	if err == nil && watched {
		_, _ = printf(a.Err, "group %s has no health check; its instances have stayed up for a few seconds\n", name)
	}
	return err
}

// checkNodeLabels fails if a group wants instances, but no node has its node labels. A read that fails
// proves nothing, so it leaves the outcome to the wait.
func checkNodeLabels(ctx context.Context, c *client.Client, name string) error {
	g, err := c.GetGroup(ctx, name, strong)
	if err != nil || len(g.NodeLabels) == 0 || g.Desired == 0 {
		return nil
	}

	inAnyZone := fsm.Group{NodeLabels: g.NodeLabels}
	for n, err := range client.Pages(ctx, c.ListNodes, strong) {
		if err != nil || inAnyZone.Allows(&n) {
			return nil
		}
	}
	for p, err := range client.Pages(ctx, c.ListPools, strong) {
		if err != nil { // an older node has no pools
			break
		}
		if inAnyZone.Allows(&fsm.Node{Labels: p.Labels}) {
			return nil
		}
	}
	return fsm.Errorf(fsm.Conflict, "group", name, "cannot be placed: no node has the labels %s", strings.Join(g.NodeSelector(), ",")).
		WithHint("the group keeps these labels, and running instances stay where they are; compare with: paceline node list -o wide")
}

// givenUp says why a group will not run a release; nil if it does or may.
func givenUp(st *client.GroupStatus, release fsm.Release) error {
	r := st.Rollout
	switch {
	case r == nil || release.IsZero() || r.ID < release.Rollout:
		return nil
	case r.To == release && !r.From.IsZero() && (r.State == fsm.RolloutRolledBack || r.State == fsm.RolloutFailed):
		return fmt.Errorf("group %s stopped the rollout of %s: %s", st.Group, release, cleanField(errtext.Outcome(r.Outcome)))
	case r.ID > release.Rollout && !release.SameVersion(fsm.Release{Template: st.Template, Version: st.Version}):
		return errMovedOn(st.Group, st.Template, st.Version)
	}
	return nil
}

func errMovedOn(group, template string, version int) error {
	return fsm.Errorf(fsm.Conflict, "group", group, "has since been updated to %s v%d", template, version)
}

// awaitGone waits until a resource does not exist any more.
func awaitGone[T any](ctx context.Context, a *app, span time.Duration, what string, index uint64,
	read func(context.Context, ...client.Option) (*T, error),
) error {
	if span == 0 {
		return nil
	}
	never := func(*T) bool { return false }
	err := await(ctx, a, span, index, read, never, func(*T) string { return what + " still exists" })
	if client.CodeOf(err) == fsm.NotFound {
		return nil
	}
	return err
}

// watch shows what read returns; again at every change with on, until the
// user interrupts it. A terminal is redrawn, anything else gets one block after
// the other.
func watch[T any](ctx context.Context, a *app, on bool, read func(context.Context, ...client.Option) (T, error), show func(io.Writer, T) error) error {
	var meta client.Meta
	opts := []client.Option{client.Capture(&meta)}
	var last []byte
	for {
		v, err := read(ctx, opts...)
		if err != nil {
			if on && ctx.Err() != nil {
				return nil
			}
			return err
		}
		var out bytes.Buffer
		if err := show(&out, v); err != nil {
			return err
		}
		if !bytes.Equal(out.Bytes(), last) {
			last = out.Bytes()
			if on && terminal(a.Out) {
				_, _ = io.WriteString(unguarded(a.Out), clearScreen)
			}
			if _, err := a.Out.Write(last); err != nil {
				return err
			}
		}
		if !on {
			return nil
		}
		opts = []client.Option{client.Capture(&meta), client.WithIndex(meta.Index, watchEach)}
	}
}

func watchFlag(c *cobra.Command) *bool {
	return c.Flags().BoolP("watch", "w", false, "watch for changes until interrupted")
}

// pageFlags are those of every listing.
type pageFlags struct {
	limit  int
	cursor string
	all    bool
}

func (p *pageFlags) add(c *cobra.Command) {
	c.Flags().IntVar(&p.limit, "limit", 0, "maximum number of results")
	c.Flags().StringVar(&p.cursor, "cursor", "", "cursor for the next page, as printed with the previous one")
	c.Flags().BoolVar(&p.all, "all", false, "fetch all pages")
}

func (p *pageFlags) options() []client.Option {
	opts := []client.Option{client.WithCursor(p.cursor)}
	if p.limit > 0 {
		opts = append(opts, client.WithLimit(p.limit))
	}
	return opts
}

// pages reads one page, or all of them. Watching sees one page.
func pages[T any](p *pageFlags, list func(context.Context, ...client.Option) (*client.List[T], error)) func(context.Context, ...client.Option) (*client.List[T], error) {
	if !p.all {
		return func(ctx context.Context, opts ...client.Option) (*client.List[T], error) {
			return list(ctx, append(p.options(), opts...)...)
		}
	}
	return func(ctx context.Context, opts ...client.Option) (*client.List[T], error) {
		out := &client.List[T]{}
		for item, err := range client.Pages(ctx, list, append([]client.Option{client.WithLimit(maxPage)}, opts...)...) {
			if err != nil {
				return nil, err
			}
			out.Items = append(out.Items, item)
		}
		return out, nil
	}
}

const maxPage = 1000

// writeFlags are those of every conditional write.
type writeFlags struct {
	flags    *pflag.FlagSet
	revision uint64
	create   bool
	key      string
}

func (w *writeFlags) add(c *cobra.Command) {
	c.Flags().Uint64Var(&w.revision, "if-revision", 0, "fail unless the resource is at this revision")
	w.addKey(c)
}

func (w *writeFlags) addKey(c *cobra.Command) {
	w.flags = c.Flags()
	c.Flags().StringVar(&w.key, "idempotency-key", "", "key that makes retries of this command apply only once (valid for 24 hours)")
}

func (w *writeFlags) addCreate(c *cobra.Command) {
	w.add(c)
	c.Flags().BoolVar(&w.create, "create-only", false, "fail if the resource already exists")
}

func (w *writeFlags) options() []client.Option {
	opts := []client.Option{client.WithIdempotencyKey(w.key)}
	if w.flags.Changed("if-revision") { // 0 as well: no row has it, and the write is refused
		opts = append(opts, client.IfRevision(w.revision))
	}
	if w.create {
		opts = append(opts, client.IfAbsent())
	}
	return opts
}

// listVerb makes a command that shows a list, with the flags that select its pages.
func listVerb[T any](a *app, use, short, example string, args cobra.PositionalArgs, v view[T],
	list func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[T], error),
) *cobra.Command {
	var p pageFlags
	var cmd *cobra.Command
	cmd = a.verb(use, short, example, args, func(ctx context.Context, c *client.Client, args []string) error {
		again, _ := cmd.Flags().GetBool("watch") // only a watchable list has the flag
		return listing(ctx, a, again, v, pages(&p, func(ctx context.Context, opts ...client.Option) (*client.List[T], error) {
			return list(ctx, c, args, append(labelFilters(cmd), opts...)...)
		}))
	})
	p.add(cmd)
	return cmd
}

// listAll is [listVerb] for a list that takes neither arguments nor filters.
func listAll[T any](a *app, use, short, example string, v view[T], list func(*client.Client, context.Context, ...client.Option) (*client.List[T], error)) *cobra.Command {
	return listVerb(a, use, short, example, exactly(0), v, func(ctx context.Context, c *client.Client, _ []string, opts ...client.Option) (*client.List[T], error) {
		return list(c, ctx, opts...)
	})
}

// labelled gives --label to a command that [listVerb] has made.
func labelled(list *cobra.Command) *cobra.Command {
	list.Flags().StringArray("label", nil, "only show those with this label, as `KEY=VALUE` or KEY; if repeated, all must match")
	return list
}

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

// wholeList reads all pages of a list.
func wholeList[T any](ctx context.Context, list func(context.Context, ...client.Option) (*client.List[T], error), opts ...client.Option) (*client.List[T], error) {
	return pages(&pageFlags{all: true}, list)(ctx, opts...)
}

// watchable gives --watch to a command that [listVerb] has made.
func watchable(list *cobra.Command) *cobra.Command {
	watchFlag(list)
	return list
}

// readerOf binds a call of the client to one name, for [watch] and [await].
func readerOf[T any](get func(context.Context, string, ...client.Option) (T, error), name string) func(context.Context, ...client.Option) (T, error) {
	return func(ctx context.Context, opts ...client.Option) (T, error) { return get(ctx, name, opts...) }
}

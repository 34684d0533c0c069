// Package logcmd has the command logs, and prints the output of instances and runs for other commands.
package logcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/cli/command"
	"github.com/pacelinehq/paceline/internal/cli/exit"
	"github.com/pacelinehq/paceline/internal/cli/output"
	"github.com/pacelinehq/paceline/internal/text/termtext"
)

const (
	logsEach    = time.Second // between two looks at a group's instances, at least
	maxLogLine  = 64 << 10    // a longer line is cut in two
	newLogLines = 1000        // of an instance that appears while its group is followed
)

// Command makes `paceline logs`.
func Command(env *command.Env) *cobra.Command {
	var o client.LogOptions
	var access *accessLog
	cmd := env.Verb("logs GROUP|INSTANCE", "Show the logs of a group's instances, including the last one that failed, or its requests",
		"paceline logs web\npaceline logs web -f --tail 5\npaceline logs web --since 10m --timestamps\npaceline logs 7QK3ZN\npaceline logs web --access -f --status 5xx", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if access.isWanted() {
				return access.run(ctx, c, args[0], o)
			}

			_, err := c.GetGroup(ctx, args[0])
			if err == nil {
				g := &groupLogs{out: env.Out, c: c, group: args[0], options: o, seen: map[string]bool{}}
				return g.run(ctx)
			}
			if client.CodeOf(err) != fsm.NotFound {
				return err
			}
			id, err := command.WholeID(ctx, c, args[0])
			if err == nil {
				err = PrintInstanceLog(ctx, env.Out, c, id, o)
			}
			if client.CodeOf(err) == fsm.NotFound {
				return &client.Problem{Title: "Not found", Code: fsm.NotFound, Detail: fmt.Sprintf("no group or instance named %q", args[0]), Hint: "see: paceline group list"}
			}
			return err
		})
	LogFlags(env.Out, cmd, &o)
	access = accessLogFlags(env.Out, cmd)
	return env.Complete(cmd, command.GroupNames)
}

// LogFlags adds the flags that select a part of a log. They are in o when the command runs.
func LogFlags(out *output.Printer, cmd *cobra.Command, o *client.LogOptions) {
	cmd.Flags().IntVar(&o.Tail, "tail", 0, "number of recent lines to show per instance (default 100, or all with --since)")
	cmd.Flags().BoolVarP(&o.Follow, "follow", "f", false, "stream logs until interrupted; for a single instance, until it exits")
	cmd.Flags().BoolVar(&o.Timestamps, "timestamps", false, "begin each line with the time at which it was written, in UTC")

	since := cmd.Flags().String("since", "", "only show lines written after this time, such as 10m, 7d or 2026-05-01T12:00:00Z")
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		o.Since, err = command.ParseTime(out.Now(), "since", *since)
		return err
	}
}

// PrintInstanceLog prints the output of one instance.
func PrintInstanceLog(ctx context.Context, out *output.Printer, c *client.Client, id string, o client.LogOptions) error {
	r, err := c.InstanceLogs(ctx, id, o)
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }()

	w := logOutput(out, out.Stdout)
	if out.ForPrograms() {
		records := logRecords(out, out.Stdout, func() logRecord { return logRecord{Instance: id} }, o.Timestamps)
		defer records.end()
		w = records
	}

	_, err = io.Copy(w, r)
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// logOutput is where output of instances goes: to a terminal, only what cannot
// command it.
func logOutput(out *output.Printer, to io.Writer) io.Writer {
	to = output.Unescaped(to)
	if output.IsTerminal(out.Stdout) {
		return termtext.NewLogWriter(to)
	}
	return to
}

// groupLogs writes the output of a group's instances, each line with the end of
// its instance's id and the node's name. What becomes of instances is told on
// standard error.
type groupLogs struct {
	out     *output.Printer
	c       *client.Client
	group   string
	options client.LogOptions
	seen    map[string]bool // instances whose output is shown, or was before
	cancel  context.CancelCauseFunc

	mu sync.Mutex // of the two outputs
	wg sync.WaitGroup
}

func (g *groupLogs) run(ctx context.Context) error {
	defer g.wg.Wait()
	ctx, g.cancel = context.WithCancelCause(ctx)
	defer g.cancel(nil)
	var meta client.Meta
	all, err := g.instances(ctx, client.Capture(&meta))
	if err != nil {
		return err
	}
	shown := worthReading(all)
	if !g.options.Since.IsZero() {
		shown = aliveSince(all, g.options.Since)
	}
	for _, i := range shown {
		if g.options.Follow {
			g.wg.Go(func() { g.follow(ctx, i, g.options) })
		} else {
			g.read(ctx, i, g.options)
		}
	}
	for _, i := range all {
		g.seen[i.ID] = true
	}
	ofNew := g.options
	ofNew.Tail = newLogLines
	for g.options.Follow && async.Sleep(ctx, logsEach) {
		all, err = g.instances(ctx, client.Capture(&meta), client.WithIndex(meta.Index, command.WatchEach))
		if client.CodeOf(err) == fsm.NotFound {
			return err // the group was removed
		}
		for _, i := range all {
			if !g.seen[i.ID] {
				g.seen[i.ID] = true
				g.wg.Go(func() { g.follow(ctx, i, ofNew) })
			}
		}
	}

	cause := context.Cause(ctx)
	if cause != nil && exit.CodeOf(cause) == exit.Denied {
		return cause
	}
	return nil
}

func (g *groupLogs) instances(ctx context.Context, opts ...client.Option) ([]fsm.Instance, error) {
	l, err := g.c.GroupInstances(ctx, g.group, append(opts, client.WithLimit(command.MaxPage))...)
	if err != nil {
		return nil, err
	}
	return l.Items, nil
}

// worthReading are the living instances, after the last one that died: why it did
// is what people look for. Of a group without either it is the last one that ended.
func worthReading(all []fsm.Instance) []fsm.Instance {
	var living []fsm.Instance
	var dead, ended *fsm.Instance
	for k := range all {
		i := &all[k]
		switch {
		case !i.State.Terminal():
			living = append(living, *i)
		case i.State != fsm.Stopped && (dead == nil || i.Since.After(dead.Since)):
			dead = i
		case i.State == fsm.Stopped && (ended == nil || i.Since.After(ended.Since)):
			ended = i
		}
	}
	if dead == nil && len(living) == 0 {
		dead = ended
	}
	if dead == nil {
		return living
	}
	return append([]fsm.Instance{*dead}, living...)
}

// aliveSince returns the instances that may have written after a time: those that have ended since
// then, oldest first, and the living ones.
func aliveSince(all []fsm.Instance, since time.Time) []fsm.Instance {
	var ended, living []fsm.Instance
	for _, i := range all {
		if !i.State.Terminal() {
			living = append(living, i)
		} else if !i.Since.Before(since) {
			ended = append(ended, i)
		}
	}

	slices.SortStableFunc(ended, func(a, b fsm.Instance) int { return a.Since.Compare(b.Since) })
	return append(ended, living...)
}

// follow reads an instance's output until it has ended, over as many connections
// as it takes.
func (g *groupLogs) follow(ctx context.Context, i fsm.Instance, o client.LogOptions) {
	for ctx.Err() == nil {
		o.Offset = g.read(ctx, i, o)
		now, err := g.c.GetInstance(ctx, i.ID)
		if err == nil && now.State.Terminal() && !i.State.Terminal() {
			g.tellEnd(now)
		}
		if err == nil && now.State.Terminal() || client.CodeOf(err) == fsm.NotFound || !async.Sleep(ctx, logsEach) {
			return
		}
	}
}

// read copies output until there is no more, and returns where to go on.
func (g *groupLogs) read(ctx context.Context, i fsm.Instance, o client.LogOptions) int64 {
	r, err := g.c.InstanceLogs(ctx, i.ID, o, client.Once())
	if err != nil {
		if exit.CodeOf(err) == exit.Denied { // the same holds for all instances of the group
			g.cancel(err)
		}
		if ctx.Err() == nil && client.CodeOf(err) != fsm.NotFound { // which has not begun yet
			g.say("cannot read the logs of %s on %s: %v", output.ShortID(i.ID), i.Node, err)
		}
		return o.Offset
	}
	defer func() { _ = r.Close() }()

	lines := prefixedLines(g, fmt.Sprintf("%s %s | ", output.ShortID(i.ID), i.Node))
	out := logOutput(g.out, lines)
	if g.out.ForPrograms() {
		lines = logRecords(g.out, g, func() logRecord { return logRecord{Instance: i.ID, Node: i.Node} }, o.Timestamps)
		out = lines
	}

	_, err = io.Copy(out, r)
	lines.end()
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && ctx.Err() == nil {
		g.say("the log stream of %s on %s was interrupted: %v", output.ShortID(i.ID), i.Node, err)
	}
	if i.State.Terminal() {
		g.tellEnd(&i)
	}
	return r.Offset
}

func (g *groupLogs) tellEnd(i *fsm.Instance) {
	g.say("%s on %s %s %s ago: %s", output.ShortID(i.ID), i.Node, i.State, g.out.Age(i.Since), output.Dash(i.Reason))
}

func (g *groupLogs) say(format string, args ...any) {
	g.mu.Lock()
	defer g.mu.Unlock()
	text := fmt.Sprintf(format, args...)
	g.out.Notef("-- %s", strings.ReplaceAll(text, "\n", "; "))
}

// Write implements [io.Writer] for whole lines of many instances.
func (g *groupLogs) Write(p []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.out.ForPrograms() {
		return g.out.Stdout.Write(p)
	}
	return output.Unescaped(g.out.Stdout).Write(p)
}

// lineWriter writes whole lines, as render formats them.
type lineWriter struct {
	to     io.Writer
	render func(out io.Writer, line []byte)
	held   []byte // a line that has not ended
}

func prefixedLines(to io.Writer, prefix string) *lineWriter {
	return &lineWriter{to: to, render: func(out io.Writer, line []byte) {
		_, _ = output.Printf(out, "%s%s\n", output.Verbatim(prefix), output.Verbatim(line))
	}}
}

// Write implements [io.Writer].
func (w *lineWriter) Write(p []byte) (int, error) {
	var out bytes.Buffer
	for rest := p; len(rest) > 0; {
		line, more, whole := bytes.Cut(rest, []byte("\n"))
		w.held, rest = append(w.held, line...), more
		if whole || len(w.held) >= maxLogLine {
			w.render(&out, w.held)
			w.held = w.held[:0]
		}
	}
	if out.Len() > 0 {
		if _, err := w.to.Write(out.Bytes()); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// end writes a last line that did not end.
func (w *lineWriter) end() {
	if len(w.held) > 0 {
		_, _ = w.Write([]byte("\n"))
	}
}

// logRecord is one line of a log in the formats for programs.
type logRecord struct {
	Instance string `json:"instance"`
	// Node is given in the logs of a group.
	Node string `json:"node,omitempty"`
	// Time is given with --timestamps, if it is known.
	Time time.Time `json:"time,omitzero"`
	Line string    `json:"line"`
}

// logRecords returns a writer that turns a log into records, which source names the instance of.
// isStamped says that its lines begin with timestamps.
func logRecords(out *output.Printer, to io.Writer, source func() logRecord, isStamped bool) *lineWriter {
	return &lineWriter{to: to, render: func(w io.Writer, line []byte) {
		record := source()
		if stamp, text, found := bytes.Cut(line, []byte(" ")); found && isStamped {
			// The rest of a line that was cut in two has no timestamp.
			if record.Time.UnmarshalText(stamp) == nil || string(stamp) == "-" {
				line = text
			}
		}

		record.Line = string(line)
		_ = out.EncodeStreamed(w, record) // out is a buffer
	}}
}

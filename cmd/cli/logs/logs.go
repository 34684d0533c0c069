// Package logs prints the output of instances and runs.
package logs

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
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/text/termtext"
)

const (
	Poll        = time.Second // the shortest pause between two reads of a group's instances
	maxLogLine  = 64 << 10    // a longer line is cut in two
	newLogLines = 1000        // of an instance that appears while its group is followed
)

// Flags adds the flags that select a part of a log. They are in o when the command runs.
func Flags(out *output.Printer, cmd *cobra.Command, o *client.LogOptions) {
	cmd.Flags().IntVar(&o.Tail, "tail", 0, "number of recent lines to show per instance (default 100, or all with --since)")
	cmd.Flags().BoolVarP(&o.Follow, "follow", "f", false, "stream logs until interrupted; for a single instance, until it exits")
	cmd.Flags().BoolVar(&o.Timestamps, "timestamps", false, "begin each line with the time at which it was written, in UTC")

	since := cmd.Flags().String("since", "", "only show lines written after this time, such as 10m, 7d or 2026-05-01T12:00:00Z")
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		o.Since, err = command.ParseTime(out.Now(), "since", *since)
		return err
	}
}

// PrintGroup prints the output of a group's instances.
func PrintGroup(ctx context.Context, out *output.Printer, c *client.Client, group string, o client.LogOptions) error {
	return newGroupLogs(out, c, group, o, new(sync.Mutex)).run(ctx)
}

// PrintInstance prints the output of one instance.
func PrintInstance(ctx context.Context, out *output.Printer, c *client.Client, id string, o client.LogOptions) error {
	var meta client.Meta
	r, err := c.InstanceLogs(ctx, id, o, client.Capture(&meta))
	if err != nil {
		return err
	}

	if meta.Warning != "" {
		out.Notef("-- %s", meta.Warning)
	}

	w := logOutput(out, out.Stdout)
	if out.ForPrograms() {
		records := logRecords(out, out.Stdout, func() logRecord { return logRecord{Instance: id} }, o.Timestamps)
		defer records.end()
		w = records
	}

	err = copyLog(ctx, w, r, c, id, o)
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// copyLog copies an instance's open log to w, and closes it. If a followed log breaks off, it continues at the same
// location, through any node.
func copyLog(ctx context.Context, w io.Writer, log *client.Log, c *client.Client, id string, o client.LogOptions) error {
	for {
		source := &failureReader{Reader: log}
		_, err := io.Copy(w, source)
		_ = log.Close()
		if err == nil || !source.hasFailed || !o.Follow || !async.Sleep(ctx, Poll) {
			return err
		}

		o.Offset = log.Offset
		log, err = c.InstanceLogs(ctx, id, o)
		if err != nil {
			return err
		}
	}
}

// failureReader tells a failed read from a failed write in [io.Copy].
type failureReader struct {
	io.Reader
	hasFailed bool
}

// Read implements [io.Reader].
func (r *failureReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.hasFailed = err != nil
	return n, err
}

// logOutput returns the writer for the output of instances. On a terminal, it escapes sequences that would control the terminal.
func logOutput(out *output.Printer, to io.Writer) io.Writer {
	to = output.Unescaped(to)
	if output.IsTerminal(out.Stdout) {
		return termtext.NewLogWriter(to)
	}
	return to
}

// groupLogs prints the output of a group's instances, each line with the instance's short ID and its node. It reports the end of an
// instance on standard error.
type groupLogs struct {
	out     *output.Printer
	c       *client.Client
	group   string
	options client.LogOptions
	seen    map[string]bool // instances whose output is shown, or was before
	cancel  context.CancelCauseFunc
	prefix  func(fsm.Instance) string // of each line
	task    *fsm.Run                  // whose output is shown too; nil for none

	mu *sync.Mutex // of the two outputs, which other groups may share
	wg sync.WaitGroup
}

func newGroupLogs(out *output.Printer, c *client.Client, group string, o client.LogOptions, outputs *sync.Mutex) *groupLogs {
	prefix := func(i fsm.Instance) string { return fmt.Sprintf("%s %s | ", output.ShortID(i.ID), i.Node) }
	return &groupLogs{out: out, c: c, group: group, options: o, seen: map[string]bool{}, prefix: prefix, mu: outputs}
}

// run prints the logs of the group's instances. With --follow, it reads them concurrently, and adds each new instance.
func (g *groupLogs) run(ctx context.Context) error {
	defer g.wg.Wait()
	ctx, g.cancel = context.WithCancelCause(ctx)
	defer g.cancel(nil)
	var meta client.Meta
	all, err := g.instances(ctx, client.Capture(&meta))
	if err != nil {
		return err
	}
	shown := instancesToShow(all)
	if !g.options.Since.IsZero() {
		shown = aliveSince(all, g.options.Since)
	}
	if g.task != nil && g.task.Instance != "" {
		shown = append(shown, fsm.Instance{ID: g.task.Instance, Node: g.task.Node})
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
	newInstanceOptions := g.options
	newInstanceOptions.Tail = newLogLines
	for g.options.Follow && async.Sleep(ctx, Poll) {
		all, err = g.instances(ctx, client.Capture(&meta), client.WithIndex(meta.Index, command.WatchEach))
		if client.CodeOf(err) == fsm.NotFound {
			return err // the group was removed
		}
		for _, i := range all {
			if !g.seen[i.ID] {
				g.seen[i.ID] = true
				g.wg.Go(func() { g.follow(ctx, i, newInstanceOptions) })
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

// instancesToShow returns the instance that failed last, because users look for the cause, and then the living instances. It omits a
// failure of a version that has been replaced. If no instance is alive, it returns the one that ran last.
func instancesToShow(all []fsm.Instance) []fsm.Instance {
	var living []fsm.Instance
	var lastFailed, lastStopped *fsm.Instance
	for k := range all {
		i := &all[k]
		switch {
		case !i.State.Terminal():
			living = append(living, *i)
		case i.State != fsm.Stopped && (lastFailed == nil || i.Since.After(lastFailed.Since)):
			lastFailed = i
		case i.State == fsm.Stopped && hasRunLater(i, lastStopped):
			lastStopped = i
		}
	}

	switch {
	case len(living) == 0 && lastStopped != nil && (lastFailed == nil || (hasRun(lastStopped) && lastStopped.Since.After(lastFailed.Since))):
		return []fsm.Instance{*lastStopped}
	case lastFailed != nil && !isReplaced(lastFailed, living):
		return append([]fsm.Instance{*lastFailed}, living...)
	}
	return living
}

// hasRun is false for an instance that was stopped before its program began.
func hasRun(i *fsm.Instance) bool { return i.Incarnation > 0 }

// hasRunLater reports whether an ended instance has newer output than another, which may be nil.
func hasRunLater(i, other *fsm.Instance) bool {
	if other == nil {
		return true
	}
	if hasRun(i) != hasRun(other) {
		return hasRun(i)
	}
	return i.Since.After(other.Since)
}

// isReplaced reports whether there are living instances, and all have a newer version than a failed one.
func isReplaced(failed *fsm.Instance, living []fsm.Instance) bool {
	isNotNewer := func(i fsm.Instance) bool { return i.Template != failed.Template || i.Version <= failed.Version }
	return len(living) > 0 && !slices.ContainsFunc(living, isNotNewer)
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

// follow prints an instance's output until the instance has ended. It reconnects if the stream breaks.
func (g *groupLogs) follow(ctx context.Context, i fsm.Instance, o client.LogOptions) {
	for ctx.Err() == nil {
		o.Offset = g.read(ctx, i, o)
		now, err := g.c.GetInstance(ctx, i.ID)
		if err == nil && now.State.Terminal() && !i.State.Terminal() { // read has noted an end from before the command began
			g.noteEnd(now)
		}
		if err == nil && now.State.Terminal() || client.CodeOf(err) == fsm.NotFound || !async.Sleep(ctx, Poll) {
			return
		}
	}
}

// read prints an instance's output until its stream ends, and returns the offset from which to continue.
func (g *groupLogs) read(ctx context.Context, i fsm.Instance, o client.LogOptions) int64 {
	var meta client.Meta
	r, err := g.c.InstanceLogs(ctx, i.ID, o, client.Once(), client.Capture(&meta))
	if err != nil {
		if exit.CodeOf(err) == exit.Denied { // the same holds for all instances of the group
			g.cancel(err)
		}
		if ctx.Err() == nil && client.CodeOf(err) != fsm.NotFound { // an instance that has not started has no log yet
			g.say("cannot read the logs of %s on %s: %v", output.ShortID(i.ID), i.Node, err)
		}
		return o.Offset
	}
	defer func() { _ = r.Close() }()

	if meta.Warning != "" {
		g.say("%s on %s: %s", output.ShortID(i.ID), i.Node, meta.Warning)
	}

	lines := prefixedLines(g, g.prefix(i))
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
		g.noteEnd(&i)
	}
	return r.Offset
}

func (g *groupLogs) noteEnd(i *fsm.Instance) {
	g.say("%s on %s %s %s ago: %s", output.ShortID(i.ID), i.Node, i.State, g.out.Age(i.Since), output.Dash(i.Reason))
}

// say prints a note on standard error, between two lines of the logs.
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

// logRecords returns a writer that encodes each line of a log as a record. source returns a record with the line's instance.
// isStamped is true if the lines begin with timestamps.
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
		_ = out.EncodeStreamed(w, record) // w is a buffer
	}}
}

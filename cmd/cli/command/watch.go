package command

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

// WatchList is [Watch] for a list.
func WatchList[T any](ctx context.Context, out *output.Printer, isWatching bool, v output.View[T], read Reader[*client.List[T]]) error {
	return Watch(ctx, out, isWatching, read, func(w io.Writer, l *client.List[T]) error {
		return output.WriteList(out, w, v, l.Items, l.Next)
	})
}

// WatchEach is the longest time for which a read blocks on the server before it is repeated.
const WatchEach = 30 * time.Second

// Watch reads a value and prints it with render. With isWatching, it does so again after each change, until the user
// interrupts it. A terminal is redrawn; a file or a pipe gets one version after the other.
func Watch[T any](ctx context.Context, out *output.Printer, isWatching bool, read Reader[T], render func(io.Writer, T) error) error {
	var meta client.Meta
	opts := []client.Option{client.Capture(&meta)}
	var last []byte
	for {
		v, err := read(ctx, opts...)
		if err != nil && isWatching && ctx.Err() != nil { // an interrupt is how a watch ends
			return nil
		}
		if err != nil {
			return err
		}

		var buffer bytes.Buffer
		if err := render(&buffer, v); err != nil {
			return err
		}
		if !bytes.Equal(buffer.Bytes(), last) {
			last = buffer.Bytes()
			if isWatching && output.IsTerminal(out.Stdout) {
				const clearScreen = "\x1b[H\x1b[2J"
				_, _ = io.WriteString(output.Unescaped(out.Stdout), clearScreen)
			}
			if _, err := out.Stdout.Write(last); err != nil {
				return err
			}
		}

		if !isWatching {
			return nil
		}
		opts = []client.Option{client.Capture(&meta), client.WithIndex(meta.Index, WatchEach)}
	}
}

// WatchFlag adds --watch to a command.
func WatchFlag(c *cobra.Command) *bool {
	return c.Flags().BoolP("watch", "w", false, "watch for changes until interrupted")
}

// ReaderOf binds a method of the client, such as GetGroup, to one name.
func ReaderOf[T any](get func(context.Context, string, ...client.Option) (T, error), name string) Reader[T] {
	return func(ctx context.Context, opts ...client.Option) (T, error) { return get(ctx, name, opts...) }
}

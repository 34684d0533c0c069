package cli

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"strings"

	"github.com/charmbracelet/x/term"
)

// maxConfirmation bounds what is read of the line that confirms a change.
const maxConfirmation = 1 << 10

// canPrompt reports whether standard input is a terminal.
func (a *app) canPrompt() bool {
	in, isFile := a.In.(*os.File)
	return isFile && term.IsTerminal(in.Fd())
}

// promptFor fails unless the user types a text.
func (a *app) promptFor(ctx context.Context, text string) error {
	_, _ = printf(a.Err, "to confirm, type %s: ", text)
	typed := make(chan string, 1)
	go func() { // a read of a terminal cannot be interrupted
		line, _ := bufio.NewReader(io.LimitReader(a.In, maxConfirmation)).ReadString('\n')
		typed <- strings.TrimSpace(line)
	}()

	select {
	case line := <-typed:
		if line == text {
			return nil
		}
	case <-ctx.Done():
	}
	return errors.New("nothing was changed: not confirmed")
}

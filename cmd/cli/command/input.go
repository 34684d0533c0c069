package command

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/charmbracelet/x/term"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamledit"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

// Input reads files that the user names, standard input, and answers to prompts.
type Input struct {
	Stdin io.Reader
	// Drafts are the files of settings that the command is about to write. Its reads see them.
	Drafts yamledit.Drafts
	out    *output.Printer
}

// InputName returns the name of a file for an error, which is "standard input" for -.
func InputName(path string) string {
	if path == "-" {
		return "standard input"
	}
	return path
}

// ReadValue returns a file byte for byte; - stands for standard input.
func (in *Input) ReadValue(path string) ([]byte, error) {
	r, err := in.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Close() }()

	return textfile.ReadValue(r, InputName(path), MaxInput)
}

// ReadKey returns the text of a file with a key or with certificates; - stands for standard input.
func (in *Input) ReadKey(path string) ([]byte, error) {
	value, err := in.ReadValue(path)
	if err != nil {
		return nil, err
	}
	return textfile.KeyText(value, InputName(path))
}

// CheckArchiveAndKey refuses a recovery key in the place of a backup or snapshot, and the reverse.
func CheckArchiveAndKey(path, keyFile string) error {
	const order = "the backup or snapshot is the argument, and the key follows --recovery-key-file"

	switch isKey, isArchive := userfile.IsRecoveryKey(path), userfile.IsArchive(keyFile); {
	case isKey && isArchive:
		return &exit.UsageError{Text: "the two files are swapped: " + order, Hint: "use " + output.ShellWord(keyFile) + " --recovery-key-file " + output.ShellWord(path)}
	case isKey:
		return &exit.UsageError{Text: path + " is a recovery key, not a backup or snapshot", Hint: order}
	case isArchive:
		return &exit.UsageError{Text: keyFile + " is a backup or snapshot, not a recovery key", Hint: order}
	}
	return nil
}

// maxConfirmation bounds what is read of the line that confirms a change.
const maxConfirmation = 1 << 10

// CanPrompt reports whether standard input is a terminal.
func (in *Input) CanPrompt() bool {
	r, isFile := in.Stdin.(*os.File)
	return isFile && term.IsTerminal(r.Fd())
}

// PromptFor asks the user to type a text, and fails if the user types another one or interrupts.
func (in *Input) PromptFor(ctx context.Context, text string) error {
	if line, err := in.Ask(ctx, "to confirm, type "+text+":"); err != nil || line != text {
		return errNotConfirmed
	}
	return nil
}

var errNotConfirmed = errors.New("nothing was changed: not confirmed")

// Ask prints a question, and returns the line that the user types. It fails if the user interrupts, or ends the input.
func (in *Input) Ask(ctx context.Context, question string) (string, error) {
	_, _ = output.Printf(in.out.Stderr, "%s ", question)
	typed := make(chan string, 1)
	go func() { // a read of a terminal cannot be interrupted
		line, _ := bufio.NewReader(io.LimitReader(in.Stdin, maxConfirmation)).ReadString('\n')
		typed <- line
	}()

	select {
	case line := <-typed:
		if line != "" {
			return strings.TrimSpace(line), nil
		}
	case <-ctx.Done():
	}
	return "", errNotConfirmed
}

// MaxInput bounds a value or a key that is read from a file.
const MaxInput = 1 << 20

// Open opens a file; - stands for standard input.
func (in *Input) Open(path string) (io.ReadCloser, error) {
	if path == "-" {
		return io.NopCloser(in.Stdin), nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, exit.Usagef("%s: %v", path, errors.Unwrap(err)) // without the operation and the path of an os.PathError
	}
	return f, nil
}

// AskSecret reads a secret. On a terminal it prompts, and hides the typing. Otherwise it reads a token from the first line of the
// input.
func (in *Input) AskSecret(prompt string) (string, error) {
	if f, is := in.Stdin.(*os.File); is && term.IsTerminal(f.Fd()) {
		_, _ = fmt.Fprint(in.out.Stderr, prompt)
		b, err := term.ReadPassword(f.Fd())
		_, _ = fmt.Fprintln(in.out.Stderr)
		return string(b), err
	}

	r := textfile.NewReader(in.Stdin, InputName("-"), 0, maxTokenFile)
	r.KeepInvalid = true
	line, err := r.ReadLine()
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}

	token := strings.TrimSpace(string(line))
	if token == "" {
		return "", exit.Usagef("no token provided; to create one, run `paceline token create NAME` on a node")
	}
	return token, nil
}

// Confirm prints the effects of a change, and has the user type a word unless yes is set.
func (in *Input) Confirm(ctx context.Context, word string, yes bool, effects []string) error {
	if in.out.ForPeople() || !yes {
		_, _ = fmt.Fprintln(in.out.Stderr, output.EscapeLines(strings.Join(effects, "\n")))
	}
	if yes {
		return nil
	}

	if !in.CanPrompt() {
		return &exit.UsageError{Text: "nothing was changed: this needs confirmation", Hint: "add --yes, or run it in a terminal"}
	}
	return in.PromptFor(ctx, word)
}

// ASCIIHost is [fleetfile.ASCIIHost] with a usage error.
func ASCIIHost(host string) (string, error) {
	ascii, err := fleetfile.ASCIIHost(host)
	if err != nil {
		return "", exit.Usagef("%v", err)
	}
	return ascii, nil
}

// CheckFirst lets check read a regular file once before an import, so that a file with a mistake changes nothing.
// It skips a pipe, which cannot be read twice.
func CheckFirst(in io.Reader, check func() error) error {
	file, isFile := in.(*os.File)
	if !isFile {
		return nil
	}
	info, statErr := file.Stat()
	start, seekErr := file.Seek(0, io.SeekCurrent)
	if statErr != nil || seekErr != nil || !info.Mode().IsRegular() {
		return nil
	}

	if err := check(); err != nil {
		return err
	}
	_, err := file.Seek(start, io.SeekStart)
	return err
}

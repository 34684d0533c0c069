package groupflags

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// errorPageField adds --error-page.
func errorPageField(cmd *cobra.Command, f *spec.Fields) {
	path := cmd.Flags().String("error-page", "", "HTML `FILE` that browsers get when the proxy cannot serve a request, or none for the built-in page")
	f.Tie(cmd, "error-page", "service.errorPage", func(c *cobra.Command) (any, error) {
		if *path == "none" {
			return "", nil
		}
		return ReadPage(c, "error-page", fsm.MaxErrorPage)
	})
}

// ReadPage returns the HTML in the file that a flag names, in UTF-8; - stands for standard input.
func ReadPage(cmd *cobra.Command, flag string, limit int) (string, error) {
	path := cmd.Flag(flag).Value.String()
	in := cmd.InOrStdin()

	if path == "" {
		return "", exit.Usagef("--%s needs the name of an HTML file", flag)
	}
	if path != "-" {
		file, err := textfile.Open(path)
		if err != nil {
			return "", err
		}
		defer func() { _ = file.Close() }()
		in = file
	}

	name := command.InputName(path)
	maxFileBytes := 2*limit + 2 // limit counts UTF-8; a UTF-16 file may be twice as long, plus its byte order mark
	text := textfile.NewReader(in, name, int64(maxFileBytes), 0)
	text.KeepCRLF = true
	raw, err := text.ReadAll()
	page := strings.TrimLeft(string(raw), "\ufeff")

	switch {
	case errors.Is(err, textfile.ErrTooLarge), len(page) > limit:
		return "", errPageTooLarge(name, limit)
	case err != nil:
		return "", err
	case strings.TrimSpace(page) == "":
		return "", &exit.UsageError{Text: name + " is empty", Hint: "write the page's HTML into it, or leave the flag out"}
	}
	return page, nil
}

func errPageTooLarge(path string, limit int) error {
	return exit.Usagef("%s is larger than %d KiB", path, limit>>10).
		WithHint("every node holds the page in memory; load images and fonts from another site instead of embedding them")
}

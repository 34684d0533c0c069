package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// errorPageField adds --error-page.
func errorPageField(cmd *cobra.Command, f *fields) {
	path := cmd.Flags().String("error-page", "", "HTML `FILE` that browsers get when the proxy cannot serve a request, or none for the built-in page")
	f.tie(cmd, "error-page", "service.errorPage", func(c *cobra.Command) (any, error) {
		if *path == "none" {
			return "", nil
		}
		return readPage(c, "error-page", fsm.MaxErrorPage)
	})
}

// readPage returns the HTML in the file that a flag names, in UTF-8; - stands for standard input.
func readPage(cmd *cobra.Command, flag string, limit int) (string, error) {
	path := cmd.Flag(flag).Value.String()
	in := cmd.InOrStdin()

	if path == "" {
		return "", usagef("--%s needs the name of an HTML file", flag)
	}
	if path != "-" {
		file, err := textfile.Open(path)
		if err != nil {
			return "", err
		}
		defer func() { _ = file.Close() }()
		in = file
	}

	name := nameOfInput(path)
	mostBytes := 2*limit + 2 // of UTF-16 with its byte order mark
	text := textfile.NewReader(in, name, int64(mostBytes), 0)
	text.KeepCRLF = true
	raw, err := text.ReadAll()
	page := strings.TrimLeft(string(raw), "\ufeff")

	switch {
	case errors.Is(err, textfile.ErrTooLarge), len(page) > limit:
		return "", errPageTooLarge(name, limit)
	case err != nil:
		return "", err
	case strings.TrimSpace(page) == "":
		return "", &usageError{text: name + " is empty", hint: "write the page's HTML into it, or leave the flag out"}
	}
	return page, nil
}

func errPageTooLarge(path string, limit int) error {
	return &usageError{
		text: fmt.Sprintf("%s is larger than %d KiB", path, limit>>10),
		hint: "every node holds the page in memory; load images and fonts from another site instead of embedding them",
	}
}

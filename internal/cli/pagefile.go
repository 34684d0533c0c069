package cli

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/fsm"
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

	switch path {
	case "":
		return "", usagef("--%s needs the name of an HTML file", flag)
	case "-":
		path = "standard input"
	default:
		file, err := os.Open(path)
		if err != nil {
			return "", usagef("%s: %v", path, errors.Unwrap(err)) // of an [os.PathError]
		}
		defer func() { _ = file.Close() }()
		in = file
	}

	mostBytes := 2*limit + 2 // of UTF-16 with its byte order mark
	raw, err := io.ReadAll(io.LimitReader(in, int64(mostBytes)+1))
	if failure, is := errors.AsType[*os.PathError](err); is {
		err = failure.Err
	}
	if err != nil {
		return "", usagef("cannot read %s: %v", path, err)
	}
	if len(raw) > mostBytes {
		return "", errPageTooLarge(path, limit)
	}

	page, err := decodePage(path, raw)
	if err == nil && len(page) > limit {
		return "", errPageTooLarge(path, limit)
	}
	return page, err
}

func errPageTooLarge(path string, limit int) error {
	return &usageError{
		text: fmt.Sprintf("%s is larger than %d KiB", path, limit>>10),
		hint: "every node holds the page in memory; load images and fonts from another site instead of embedding them",
	}
}

// decodePage accepts UTF-8, and UTF-16 with a byte order mark, which Windows PowerShell writes. It guesses no other
// encoding, because visitors would see a wrong guess first.
func decodePage(path string, raw []byte) (string, error) {
	const remedy = "save the page as HTML in UTF-8"

	text, isWhole := string(raw), true
	switch {
	case bytes.HasPrefix(raw, []byte{0xff, 0xfe}):
		text, isWhole = fromUTF16(raw, binary.LittleEndian)
	case bytes.HasPrefix(raw, []byte{0xfe, 0xff}):
		text, isWhole = fromUTF16(raw, binary.BigEndian)
	}
	text = strings.TrimLeft(text, "\ufeff")

	switch {
	case !isWhole:
		return "", &usageError{text: path + " begins like UTF-16, but is truncated or corrupt", hint: remedy}
	case strings.ContainsRune(text, 0):
		return "", &usageError{text: path + " has NUL bytes: it is binary, UTF-32, or UTF-16 without a byte order mark", hint: remedy}
	case strings.TrimSpace(text) == "":
		return "", &usageError{text: path + " is empty", hint: "write the page's HTML into it, or leave the flag out"}
	}

	for k, line := range strings.Split(text, "\n") {
		if !utf8.ValidString(line) {
			return "", &usageError{text: fmt.Sprintf("%s, line %d: the text is not UTF-8", path, k+1), hint: remedy}
		}
	}
	return text, nil
}

// fromUTF16 converts UTF-16 to UTF-8, and reports whether every character was whole.
func fromUTF16(raw []byte, order binary.ByteOrder) (text string, isWhole bool) {
	units := make([]uint16, len(raw)/2)
	for k := range units {
		units[k] = order.Uint16(raw[2*k:])
	}

	runes := utf16.Decode(units)
	return string(runes), len(raw)%2 == 0 && slices.Equal(utf16.Encode(runes), units)
}

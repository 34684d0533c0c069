package cli

import (
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// nameOfInput is what errors call the file at a path.
func nameOfInput(path string) string {
	if path == "-" {
		return "standard input"
	}
	return path
}

// readValue returns a file byte for byte; - stands for standard input.
func (a *app) readValue(path string) ([]byte, error) {
	in, err := a.open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()

	return textfile.ReadValue(in, nameOfInput(path), maxInput)
}

// readKey returns the text of a file with a key or with certificates; - stands for standard input.
func (a *app) readKey(path string) ([]byte, error) {
	value, err := a.readValue(path)
	return textfile.KeyText(value), err
}

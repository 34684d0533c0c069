package yamledit

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// Drafts are the new texts of files, by their clean paths. A command reads its files through them, so it can check its changes
// before it saves them, and a dry run writes nothing.
type Drafts map[string]string

// Has reports whether a file has a draft.
func (d Drafts) Has(path string) bool {
	_, exists := d[filepath.Clean(path)]
	return exists
}

// ReadFile is [textfile.ReadFile] for a YAML file that may have a draft.
func (d Drafts) ReadFile(path string) ([]byte, error) {
	if d.Has(path) {
		return textfile.Read(strings.NewReader(d[filepath.Clean(path)]), path, yamlfile.MaxFileBytes)
	}
	return textfile.ReadFile(path, yamlfile.MaxFileBytes)
}

// Set changes a value in a file, which need not exist.
func (d Drafts) Set(path string, c Change) error { return d.edit(path, c.Apply) }

// AddLine appends a line to a file that lacks it, such as an ignore file.
func (d Drafts) AddLine(path, line string) error {
	return d.edit(path, func(text string) (string, error) {
		switch {
		case textfile.IsUTF16([]byte(text)):
			return "", ErrUnsafe
		case slices.Contains(strings.Fields(strings.TrimPrefix(text, bom)), line):
			return text, nil
		}
		return withLineEnd(text, lineEnd(text)) + line + lineEnd(text), nil
	})
}

// edit makes a draft of a file's exact bytes, unless the change has no effect.
func (d Drafts) edit(path string, change func(string) (string, error)) error {
	path = filepath.Clean(path)
	old, hasDraft := d[path]
	if !hasDraft {
		content, err := textfile.ReadValueFile(path, yamlfile.MaxFileBytes)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		old = string(content)
	}

	text, err := change(old)
	if err == nil && text != old {
		d[path] = text
	}
	return err
}

package filetree

import (
	"context"
	"io/fs"
	"os"
	"time"
)

// ModTime returns the modification time of a directory; zero if it cannot be read. After [SetModTime], that is the time of its whole tree.
func ModTime(dir string) time.Time {
	info, err := os.Stat(dir)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// SetModTime gives a directory and all below it a modification time. It passes over links, which may lead out of the tree.
// The directory itself comes last, so that [ModTime] shows whether a call has finished.
func SetModTime(ctx context.Context, dir string, modified time.Time) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // nothing is written through it

	err = fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case name == "." || entry.Type() == fs.ModeSymlink:
			return ctx.Err()
		}
		return root.Chtimes(name, time.Time{}, modified)
	})
	if err != nil {
		return err
	}
	return root.Chtimes(".", time.Time{}, modified)
}

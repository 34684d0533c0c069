package durable

import (
	"os"
	"testing"
)

// OnSync calls f in place of each sync, until the test ends.
func OnSync(t *testing.T, f func(*os.File) error) {
	old := fsync
	t.Cleanup(func() { fsync = old })
	fsync = f
}

// WithoutLinks makes hard links fail as on FAT, until the test ends.
func WithoutLinks(t *testing.T) {
	t.Cleanup(func() { link = os.Link })
	link = func(string, string) error { return os.ErrPermission }
}

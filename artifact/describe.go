package artifact

import (
	"context"
	"io"
	"os"
	"path/filepath"

	"github.com/pacelinehq/paceline/fsm"
)

// Describe returns the digest, size, executables and image of the artifact that pack writes. It uploads nothing.
func Describe(ctx context.Context, pack func(io.Writer) (digest string, err error)) (*fsm.Artifact, error) {
	dir, err := os.MkdirTemp("", "paceline-describe-")
	if err != nil {
		return nil, err
	}
	defer removeQuietly(dir)

	packed, err := os.Create(filepath.Join(dir, "file")) //archtest:ok a scratch file
	if err != nil {
		return nil, err
	}
	defer closeQuietly(packed)

	a := &fsm.Artifact{}
	a.Digest, err = pack(packed)
	if err != nil {
		return nil, err
	}
	info, err := packed.Stat()
	if err != nil {
		return nil, err
	}
	a.Size = info.Size()

	tree := filepath.Join(dir, "tree")
	if err := os.Mkdir(tree, 0o755); err != nil {
		return nil, err
	}
	if err := unpack(ctx, packed.Name(), tree, bareName, func(int64) error { return nil }); err != nil {
		return nil, err
	}
	return a, inspect(ctx, tree, a)
}

package artifact

import (
	"context"
	"io"
	"os"

	"github.com/pacelinehq/paceline/fsm"
)

// Read returns the uploaded bytes of an artifact. It fetches them unless this node has an intact copy.
func (s *Store) Read(ctx context.Context, a *fsm.Artifact) (io.ReadCloser, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*copyTimeout(a.Size))
	defer cancel()

	var f *os.File
	err := s.locked(ctx, a.Digest, func(*entry) error {
		err := s.fetch(ctx, request{Digest: a.Digest, Size: a.Size, From: a.Nodes})
		if err != nil {
			return err
		}
		f, err = os.Open(s.file(a.Digest))
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

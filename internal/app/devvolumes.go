package app

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// devDirMode lets instances reach their volumes if they have another user, as those of root do.
const devDirMode = 0o711

// makeDevDir returns the directory for the nodes of `paceline dev`: the chosen one, or a new temporary one.
func makeDevDir(chosen string) (string, error) {
	if chosen != "" {
		_ = os.MkdirAll(chosen, devDirMode) // the first file in it reports a failure, with a hint
		return chosen, nil
	}

	dir, err := os.MkdirTemp("", "paceline-dev-")
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, devDirMode)
}

// warnOfTemporaryVolumes prints a warning once a node in a temporary directory has a volume. It does not write after stop has returned.
func warnOfTemporaryVolumes(ctx context.Context, dir string, out io.Writer) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)

	var wg sync.WaitGroup
	wg.Go(func() {
		for async.Sleep(ctx, time.Second) {
			found, _ := filepath.Glob(filepath.Join(dir, "n*", "volumes")) // an odd directory name only loses the warning
			if len(found) > 0 {
				fmt.Fprintln(out, "\nwarning: this cluster's volumes are deleted when it exits; to keep them, use paceline dev --data-dir DIR")
				return
			}
		}
	})

	return func() {
		cancel()
		wg.Wait()
	}
}

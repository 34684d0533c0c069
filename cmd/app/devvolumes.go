package app

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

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

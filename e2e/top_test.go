//go:build linux

package e2e_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
)

// TestTopWithANodesOwnToken uses a token that only one node accepts, as the CLI does on a node of a secured cluster.
func TestTopWithANodesOwnToken(t *testing.T) {
	t.Parallel()
	full(t)
	f := newFleet(t, 3, "--open-api=off")
	f.startAll()
	n := f.nodes[0]

	eventually(t, settleDeadline, "top shows every node", func() error {
		own, err := client.ReadCredentials(filepath.Join(n.dir, "admin.json"))
		if err != nil {
			return err
		}

		out, code := paceline(t.Context(), "top", "--once", "--endpoint", n.api(), "--token", own.Token)
		if code != 0 || strings.Count(out, "requests/s, ready") != len(f.nodes) {
			return fmt.Errorf("exit code %d:\n%s", code, out)
		}
		return nil
	})
}

package release_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/release"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// checkRaftVersion fails for each module below root that requires raft v1.8.0.
func checkRaftVersion(t *testing.T, root string) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Name() != "go.mod" {
			return err
		}

		text, err := os.ReadFile(path)
		if strings.Contains(string(text), "hashicorp/raft v1.8.0") {
			t.Errorf("%s requires raft v1.8.0, which is not an approved version", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestNoModuleRequiresUnapprovedRaft(t *testing.T) { checkRaftVersion(t, "../../..") }

func TestNoReleaseRequiresUnapprovedRaft(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, r := range release.List() {
		dir, err := r.Source(t.Context())
		if errors.Is(err, release.ErrNoHistory) {
			t.Skip(err)
		}
		if err != nil {
			t.Fatal(err)
		}
		checkRaftVersion(t, dir)
	}
}

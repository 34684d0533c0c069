package release

import (
	_ "embed"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// pinnedSums has the lines of go.sum for the versions that replace those of a release.
//
//go:embed pinned.sum
var pinnedSums string

// unapproved is what releases up to 0.3.0 require. Nothing may fetch it.
const unapproved = "github.com/hashicorp/raft v1.8.0"

// pinDependencies moves every module below root that requires the unapproved version of raft to
// the versions in pinned.sum. It edits text, because "go get" would fetch what it replaces.
func pinDependencies(root string) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Name() != "go.mod" {
			return err
		}
		return pinModule(path, filepath.Join(filepath.Dir(path), "go.sum"))
	})
}

func pinModule(modFile, sumFile string) error {
	mod, err := os.ReadFile(modFile)
	if err != nil || !strings.Contains(string(mod), unapproved) {
		return err
	}
	sums, err := os.ReadFile(sumFile)
	if err != nil {
		return err
	}

	for line := range strings.Lines(pinnedSums) {
		fields := strings.Fields(line)
		module, version := fields[0], strings.TrimSuffix(fields[1], "/go.mod")
		requirement := regexp.MustCompile(regexp.QuoteMeta(module) + ` v\S+`)
		mod = requirement.ReplaceAllLiteral(mod, []byte(module+" "+version))
	}

	if err := os.WriteFile(modFile, mod, 0o644); err != nil {
		return err
	}
	return os.WriteFile(sumFile, append(sums, pinnedSums...), 0o644)
}

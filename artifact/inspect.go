package artifact

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/binfile"
)

// hashTree returns a hash of the names, modes and contents below a directory. Rows hold
// it, so its format never changes.
func hashTree(ctx context.Context, dir string) (string, error) {
	sum := sha256.New()
	err := walk(ctx, dir, func(name string, info fs.FileInfo, content string) (err error) {
		mode := info.Mode() & (fs.ModeType | fs.ModePerm)
		if mode.IsRegular() {
			content, err = hashFile(ctx, filepath.Join(dir, name))
		} else if !mode.IsDir() {
			mode = mode.Type() // systems give links different permissions
		}
		_, _ = fmt.Fprintf(sum, "%s\x00%o\x00%s\x00", name, uint32(mode), content)
		return err
	})
	return digestOf(sum), err
}

// stampTree returns a hash that changes when a file below a directory does, without reading any.
func stampTree(ctx context.Context, dir string) (string, error) {
	sum := sha256.New()
	err := walk(ctx, dir, func(name string, _ fs.FileInfo, _ string) error {
		stamp, err := stampFile(filepath.Join(dir, name))
		_, _ = fmt.Fprintln(sum, name, stamp)
		return err
	})
	return digestOf(sum), err
}

// inspect fills in what a row says about the unpacked files.
func inspect(ctx context.Context, dir string, a *fsm.Artifact) (err error) {
	if a.Tree, err = hashTree(ctx, dir); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer closeQuietly(root)
	var programs []string
	err = walk(ctx, dir, func(name string, _ fs.FileInfo, link string) error {
		switch info, err := root.Stat(name); {
		case err != nil && isInterpreterName(name) && len(name) <= maxName: // it leads to the machine's Python
			programs = append(programs, name)
		case err != nil: // a link to nothing
		case info.IsDir() && link != "", len(name) > maxName: // programs have names that are not listed
			a.MorePrograms = true
		case !info.IsDir() && packedMode(filepath.Join(dir, name), info)&0o111 != 0:
			programs = append(programs, name)
		}
		return nil
	})
	// A command is seldom deep in the tree, where libraries have their tools.
	slices.SortStableFunc(programs, func(a, b string) int { return strings.Count(a, "/") - strings.Count(b, "/") })
	if len(programs) > maxPrograms {
		programs, a.MorePrograms = programs[:maxPrograms], true
	}
	a.Programs, a.Image = map[string]string{}, imageOf(root)
	for _, name := range programs {
		a.Programs[name] = binfile.Platform(readHead(root, name, tarBlock))
	}
	return err
}

// readHead returns the first bytes of a file, none if it cannot be read.
func readHead(root *os.Root, name string, limit int64) []byte {
	f, err := root.Open(name)
	if err != nil {
		return nil
	}
	defer closeQuietly(f)
	b, _ := io.ReadAll(io.LimitReader(f, limit))
	return b
}

// imageOf returns the one image of an archive of `docker save`; nil for other files.
func imageOf(root *os.Root) *fsm.ArtifactImage {
	var manifest []struct {
		Config   string
		RepoTags []string
	}
	if json.Unmarshal(readHead(root, "manifest.json", maxManifest), &manifest) != nil || len(manifest) != 1 {
		return nil
	}
	var config struct{ OS, Architecture string }
	raw := readHead(root, manifest[0].Config, maxManifest)
	if json.Unmarshal(raw, &config) != nil {
		return nil
	}
	image := &fsm.ArtifactImage{ID: fmt.Sprintf("%s%x", fsm.DigestPrefix, sha256.Sum256(raw))}
	if fsm.ValidName(config.OS) && fsm.ValidName(config.Architecture) {
		image.Platform = config.OS + "/" + config.Architecture
	}
	if tags := manifest[0].RepoTags; len(tags) > 0 && len(tags[0]) <= maxName {
		image.Name = tags[0]
	}
	return image
}

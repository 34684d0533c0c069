package release

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

// ErrNoHistory means that a release cannot be had here: git is missing, the working directory
// is not in a clone of Paceline, or the clone is shallow. Tests skip, and print the error.
var ErrNoHistory = errors.New("the git history of the releases is not available")

// Source returns the directory with the release's files. Callers must not change them.
// The first call takes them from the clone that contains the working directory, and replaces the
// dependencies that must not be fetched. So the Go tool may run on a release only in this directory or a copy.
func (r Release) Source(ctx context.Context) (string, error) {
	return r.cached("pinned-src", func(dir string) error {
		root, err := r.clone(ctx)
		if err != nil {
			return err
		}

		archive := dir + ".tar"
		if _, err := run(exec.CommandContext(ctx, "git", "-C", root, "archive", "-o", archive, r.Commit)); err != nil {
			return err
		}

		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		if _, err := run(exec.CommandContext(ctx, "tar", "-C", dir, "-xf", archive)); err != nil {
			return err
		}
		return pinDependencies(dir)
	})
}

// Binary returns the path of the release's paceline binary, whose version is [Release.Name].
// The first call builds it, with the Makefile's flags so that Go's build cache is shared.
func (r Release) Binary(ctx context.Context) (string, error) {
	dir, err := r.cached("pinned-bin-"+runtime.GOOS+"-"+runtime.GOARCH, func(dir string) error {
		source, err := r.Source(ctx)
		if err != nil {
			return err
		}

		build := exec.CommandContext(ctx, "go", "build", "-buildvcs=false",
			"-trimpath", "-gcflags=all=-dwarf=false", "-tags", "nomsgpack",
			"-ldflags", "-s -w -X main.version="+r.Name(),
			"-o", filepath.Join(dir, "paceline"), "./cmd/paceline")
		build.Dir = source
		build.Env = append(build.Environ(), "CGO_ENABLED=0", "GOWORK=off")
		_, err = run(build)
		return err
	})
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, "paceline"), nil
}

// cached returns a directory of the release's cache. If it is missing, create makes it at the
// path that it is given, beside which it may leave temporary files.
func (r Release) cached(name string, create func(dir string) error) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	parent := filepath.Join(cache, "paceline", "releases", r.Commit)
	dir := filepath.Join(parent, name)
	if exists(dir) {
		return dir, nil
	}

	if err := os.MkdirAll(parent, 0o755); err != nil {
		return "", err
	}
	scratch, err := os.MkdirTemp(parent, "tmp-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(scratch) //nolint:errcheck // what is left is never read

	made := filepath.Join(scratch, name)
	if err := create(made); err != nil {
		return "", fmt.Errorf("release %s: %w", r.Name(), err)
	}

	// The rename fails if another caller was first, whose result is as good.
	if err := os.Rename(made, dir); err != nil && !exists(dir) {
		return "", err
	}
	return dir, nil
}

// clone returns the root of the clone around the working directory, which has the release.
func (r Release) clone(ctx context.Context) (string, error) {
	root, err := run(exec.CommandContext(ctx, "git", "rev-parse", "--show-toplevel"))
	if err != nil {
		return "", unavailable(ctx, err.Error())
	}

	present := func(r Release) bool {
		return exec.CommandContext(ctx, "git", "cat-file", "-e", r.Commit+"^{commit}").Run() == nil
	}
	if present(r) {
		return root, nil
	}

	shallow, err := run(exec.CommandContext(ctx, "git", "rev-parse", "--is-shallow-repository"))
	switch {
	case err != nil:
		return "", err
	case shallow == "true":
		return "", unavailable(ctx, `the clone is shallow; run "git fetch --unshallow"`)
	case !slices.ContainsFunc(List(), present):
		return "", unavailable(ctx, "the repository at "+root+" has none of the releases")
	}
	// A wrong hash must fail the tests, and not skip them.
	return "", fmt.Errorf("the history has no commit %s; check releases.txt", r.Commit)
}

// unavailable returns ErrNoHistory with a reason, unless git failed because ctx is done.
func unavailable(ctx context.Context, reason string) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("%w: %s", ErrNoHistory, reason)
}

// run returns a command's output, or an error with what it printed.
func run(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return strings.TrimSpace(string(out)), nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

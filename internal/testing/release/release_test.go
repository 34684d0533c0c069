package release_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/release"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func TestList(t *testing.T) {
	list := release.List()
	if len(list) < 2 || list[0].Name() != "63a52cb" || list[0].Level != 1 || release.Latest() != list[len(list)-1] {
		t.Errorf("the releases are %v", list)
	}

	hash := strings.Repeat("a", 40)
	for _, text := range []string{"63a52cb 1 0.1.0", hash, hash + " 1", hash + " 0 0.1.0", hash + " 2 0.1.0\n" + hash + " 1 0.2.0"} {
		if _, err := release.Parse(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestFind(t *testing.T) {
	for name, level := range map[string]int{"0.2.0": 10, "ff4a442": 11, "ff4a4425": 11, "ff4a4420": 0, "ff": 0, "": 0} {
		if r, err := release.Find(name); r.Level != level || (err == nil) != (level > 0) {
			t.Errorf("%q: got %v, %v; want level %d", name, r, err, level)
		}
	}
}

func git(t *testing.T, args ...string) string {
	t.Helper()
	identity := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"}
	out, err := release.Run(exec.CommandContext(t.Context(), "git", append(identity, args...)...))
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// repository enters a subdirectory of a new repository with two commits, and returns the first,
// which it makes the only release. The cache is empty.
func repository(t *testing.T) release.Release {
	tier.RequireProgram(t, "git")
	goCache, err := release.Run(exec.CommandContext(t.Context(), "go", "env", "GOCACHE"))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("GOCACHE", goCache)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	if cache, _ := os.UserCacheDir(); cache != os.Getenv("XDG_CACHE_HOME") { //archtest:ok the test has set it
		t.Skip("the cache directory cannot be moved on this system")
	}

	t.Chdir(t.TempDir())
	err = errors.Join(
		os.MkdirAll("cmd/paceline", 0o755),
		os.WriteFile("go.mod", []byte("module example.com/old\n"), 0o644),
		os.WriteFile("cmd/paceline/main.go", []byte("package main\nvar version string\nfunc main() { print(version) }\n"), 0o644),
	)
	if err != nil {
		t.Fatal(err)
	}
	git(t, "init", "-q")
	git(t, "add", ".")
	git(t, "commit", "-qm", "first")
	first := release.Release{Commit: git(t, "rev-parse", "HEAD"), Level: 1}
	git(t, "rm", "-q", "go.mod")
	git(t, "commit", "-qm", "second")
	t.Chdir("cmd")

	was := *release.Listed
	*release.Listed = first.Commit + " 1 0.1.0"
	t.Cleanup(func() { *release.Listed = was })
	return first
}

func TestConcurrentCallersAndCache(t *testing.T) {
	r := repository(t)

	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			dir, err := r.Source(t.Context())
			if err != nil || !release.Exists(filepath.Join(dir, "go.mod")) {
				t.Errorf("no go.mod in %q: %v", dir, err)
			}
		})
	}
	callers.Wait()

	t.Chdir(t.TempDir()) // from here on, only the cache has the release
	bin, err := r.Binary(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), bin).CombinedOutput()
	if err != nil || string(out) != r.Name() {
		t.Errorf("the binary prints %q, want %q: %v", out, r.Name(), err)
	}
}

func TestMissingHistory(t *testing.T) {
	for name, leave := range map[string]func(t *testing.T){
		"no git": func(t *testing.T) { t.Setenv("PATH", t.TempDir()) },
		"no repository": func(t *testing.T) {
			dir := t.TempDir()
			t.Setenv("GIT_CEILING_DIRECTORIES", filepath.Dir(dir))
			t.Chdir(dir)
		},
		"another repository": func(t *testing.T) {
			t.Chdir(t.TempDir())
			git(t, "init", "-q")
		},
		"shallow clone": func(t *testing.T) {
			dir := t.TempDir()
			git(t, "clone", "-q", "--depth", "1", "file://"+git(t, "rev-parse", "--show-toplevel"), dir)
			t.Chdir(dir)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := repository(t)
			leave(t)
			if _, err := r.Binary(t.Context()); !errors.Is(err, release.ErrNoHistory) {
				t.Errorf("got %v, want ErrNoHistory", err)
			}
		})
	}
}

func TestWrongHashIsNotSkipped(t *testing.T) {
	repository(t)
	_, err := release.Release{Commit: strings.Repeat("a", 40)}.Source(t.Context())
	if err == nil || errors.Is(err, release.ErrNoHistory) {
		t.Errorf("got %v, want an error other than ErrNoHistory", err)
	}
}

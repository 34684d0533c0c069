//go:build linux

package e2e_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// TestDockerfiles checks without Docker what TestComposeFromAClone depends on.
func TestDockerfiles(t *testing.T) {
	smoke(t)
	dockerfile := repositoryFile(t, "Dockerfile")
	allowed := strings.Fields(repositoryFile(t, ".dockerignore"))
	untracked := strings.Fields(repositoryFile(t, ".gitignore"))

	// The classic builder runs every stage, also one that the last does not need.
	for _, sources := range captures(`(?m)^COPY (?:--chown\S+ )?([^-].*) \S+$`, dockerfile) {
		for source := range strings.FieldsSeq(sources) {
			top, _, _ := strings.Cut(source, "/")
			isSent := source == "." || slices.Contains(allowed, "!"+source)
			if !isSent || slices.Contains(untracked, "/"+top+"/") {
				t.Errorf("Dockerfile copies %s, which the context of a fresh clone lacks", source)
			}
		}
	}

	packages := outputOf(t, "go", "list", "-deps", "-tags", "nomsgpack", "../cmd/paceline")
	for _, top := range captures(`(?m)^github.com/pacelinehq/paceline/(\w+)`, packages) {
		if !slices.Contains(allowed, "!"+top) {
			t.Fatalf("the binary needs %s: add it to .dockerignore", top)
		}
	}

	version := captures(`(?m)^go (\d+\.\d+)`, repositoryFile(t, "go.mod"))
	for _, file := range []string{"Dockerfile", "docker-compose.yml"} {
		if got := captures(`golang:([\d.]+)`, repositoryFile(t, file)); !slices.Equal(got, version) {
			t.Errorf("%s builds with Go %s, go.mod needs %s", file, got, version)
		}
	}

	_, settings, _ := strings.Cut(dockerfile, "\nUSER ")
	if !strings.HasSuffix(repositoryFile(t, "Dockerfile.local"), "\nUSER "+settings) {
		t.Error("Dockerfile and Dockerfile.local differ from USER on")
	}
}

// TestComposeFromAClone runs a plain "up" in a clone of HEAD, with each Compose and builder that is installed.
func TestComposeFromAClone(t *testing.T) {
	full(t)
	programs := harness.ComposePrograms(t)

	// All images are named after this registry, so that a pull fails the test and stays on this machine.
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("Docker asked a registry for %s", r.URL)
		http.NotFound(w, r)
	}))
	t.Cleanup(registry.Close)

	host := registry.Listener.Addr().String()
	goImage := host + "/golang:stand-in"
	outputOf(t, "testdata/go-image.sh", goImage)
	t.Cleanup(func() { outputOf(t, "docker", "image", "rm", goImage) })

	clone := t.TempDir()
	outputOf(t, "git", "clone", "--config", "core.autocrlf=true", "..", clone) // as on Windows

	builders := []struct{ name, buildKit, progress string }{
		{"classic", "0", "Step 1/"},
		{"BuildKit", "1", "load build definition"},
	}
	for _, program := range programs {
		for _, builder := range builders {
			t.Run(strings.Join(program, " ")+"/"+builder.name, func(t *testing.T) {
				t.Cleanup(func() { // the classic builder's first stage
					outputOf(t, "docker", "image", "prune", "--force", "--filter", "label=stand-in="+goImage)
				})

				c := newProject(t, program, clone, host+"/paceline", 3)
				c.project.Env = append(c.project.Env, "PACELINE_GO_IMAGE="+goImage, "DOCKER_BUILDKIT="+builder.buildKit)

				out, err := c.project.Run("up", "-d")
				if err != nil && strings.Contains(out, "buildx component is missing") {
					t.Skip("this Docker client needs buildx for BuildKit")
				}
				if err != nil || !strings.Contains(out, builder.progress) {
					t.Fatalf("up, which should print %q: %v:\n%s", builder.progress, err, out)
				}

				c.awaitNodes()
				group(t, c.fleet, "web", 3, 3, sample())
				c.runs("web")
			})
		}
	}
}

func repositoryFile(t testing.TB, name string) string {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join("..", name))
	must(t, err)
	return string(raw)
}

// captures returns the first group of each match.
func captures(pattern, text string) (list []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		list = append(list, match[1])
	}
	return list
}

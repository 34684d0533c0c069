package openapi_test

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	_ "github.com/oapi-codegen/nullable" // the generated client imports these two
	_ "github.com/oapi-codegen/runtime"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// patience bounds each command; nothing depends on its length.
const patience = 15 * time.Minute

// run returns what a command prints, and ends the test if it fails.
func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	var problems strings.Builder
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", filepath.Base(name), strings.Join(args, " "), err, &problems)
	}
	return strings.TrimSpace(string(out))
}

// buildTour generates the client, and compiles testdata/tour with it. The client is some megabytes of code,
// so it exists only in an overlay.
func buildTour(t *testing.T) (program string) {
	dir := t.TempDir()
	generated := filepath.Join(dir, "client.go")
	run(t, "go", "tool", "oapi-codegen", "-config", "testdata/oapi-codegen.yaml", "-o", generated, documentFile)

	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{"testdata/api/client.go": generated}})
	must(t, err)
	overlayFile := filepath.Join(dir, "overlay.json")
	must(t, os.WriteFile(overlayFile, overlay, 0o600))

	// Optimizing the client would take longer than the tour.
	program = filepath.Join(dir, "tour")
	run(t, "go", "build", "-overlay", overlayFile, "-gcflags", "./testdata/api=-N -l -dwarf=false", "-o", program, "./testdata/tour")
	return program
}

// With the generator's default settings, a patch must not send null for the fields that are not set: that removes them.
func TestPatchesOmitUnsetFields(t *testing.T) {
	models := run(t, "go", "tool", "oapi-codegen", "-generate", "models", "-package", "api", documentFile)
	patches := regexp.MustCompile(`(?ms)^type \w+Patch struct \{$.*?^\}$`).FindAllString(models, -1)
	if len(patches) == 0 {
		t.Fatal("there is no type of a patch")
	}
	for _, patch := range patches {
		if strings.Count(patch, "`json:") != strings.Count(patch, `,omitempty"`) {
			t.Errorf("a field lacks omitempty: %s", patch)
		}
	}
}

// The steps of docs/tour.md work through a generated client, and so do a patch, a deploy, streams and errors.
func TestTour(t *testing.T) {
	tour := buildTour(t)
	binary, err := harness.Binary(t.TempDir())
	must(t, err)
	nodes := harness.NewCluster(t).StartNodes(binary, 3, "--open-api")
	step := func(name string, at *harness.Node) string {
		t.Helper()
		return run(t, tour, name, "http://"+at.API())
	}

	step("others", nodes[0])
	step("create", nodes[1])
	step("scale-out", nodes[2])

	name := step("leader", nodes[0])
	at := slices.IndexFunc(nodes, func(n *harness.Node) bool { return n.Name == name })
	if at < 0 {
		t.Fatalf("the leader is %q", name)
	}
	leader, other := nodes[at], nodes[(at+1)%len(nodes)]

	before := step("state", leader)
	must(t, leader.Kill())
	after := step("state", other)
	t.Log(after)

	// On a slow machine the node is down by now, and its shards and sessions have moved. The first line has the rest.
	if strings.HasSuffix(after, leader.Name+" is down") {
		before, _, _ = strings.Cut(before, "\n")
		after, _, _ = strings.Cut(after, "\n")
	}
	if after != before {
		t.Errorf("before the leader was killed:\n%s", before)
	}
	if next := step("leader", other); next == leader.Name {
		t.Errorf("%s still leads", next)
	}
	step("scale-in", other)
}

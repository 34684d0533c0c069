//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// wantFailovers checks that a demo has shown all state around each of some faults. The demo itself compares that state.
func wantFailovers(t *testing.T, out string, faults ...string) {
	t.Helper()
	const state = `:\n.*scaling group +web.*\n.*shard map +orders: n\d leads \d.*\n.*sticky sessions +[1-9].*\n.*bank +sum 600: anna=\d+→n\d.*\n`

	for _, fault := range faults {
		story := "before the " + fault + state + `(?s:.*)after the ` + fault + state + `.*\n.*\n.*sum is still 600 after [1-9]\d* payments, and [1-6] of 6 accounts have a new owner; 0 requests failed.*\n.*all 1000 keys have the correct value`
		if !regexp.MustCompile(story).MatchString(out) {
			t.Errorf("the demo does not show the state around the %s:\n%s", fault, out)
		}
	}
}

func TestDemoPrintsTheErrorOfANode(t *testing.T) {
	t.Parallel()
	out := alone(t, "if PACELINE_INSTANCE_USER=root paceline demo --dir data; then exit 1; fi")
	if !regexp.MustCompile(`n\d exited unexpectedly:\n.*instances never run as root`).MatchString(out) {
		t.Errorf("the node's error is missing:\n%s", out)
	}
}

// TestDemoOnContainers runs the demo with the settings of a cluster that is running, and must stay as it is.
func TestDemoOnContainers(t *testing.T) {
	full(t)
	c := compose(t, 3)
	c.up()
	inspect := func(format string) string {
		out, err := exec.Command("docker", "inspect", "--format", format, c.container(c.nodes[0])).Output()
		must(t, err)
		return strings.TrimSpace(string(out))
	}

	const identity = "{{.Id}} {{.State.StartedAt}} {{.State.Status}}"
	before := inspect(identity)
	project := inspect(`{{index .Config.Labels "com.docker.compose.project"}}`)
	demo := func(file string) (string, error) {
		cmd := exec.Command(os.Getenv(binEnv), "demo", "compose", "--dir", t.TempDir(), "--file", file, "--image", inspect("{{.Config.Image}}"))
		cmd.Env = append(c.project.Env, "COMPOSE_PROJECT_NAME="+project)
		out, err := cmd.CombinedOutput()
		wantProjectRemoved(t, string(out))
		return string(out), err
	}

	original, err := os.ReadFile("../docker-compose.yml")
	must(t, err)
	dir := t.TempDir()
	for _, edit := range []struct{ from, to, refused string }{
		{"n1: {}", fmt.Sprintf("n1: {name: %s_n1}", project), project + "_n1"},
		{"n1: {}", fmt.Sprintf("n1: {driver_opts: {type: none, o: bind, device: %s}}", c.dir), c.dir},
		{"n1:/data", dir + ":/data", dir},
		{"\nvolumes:", fmt.Sprintf("\nnetworks: {default: {external: true, name: %s_default}}\nvolumes:", project), project + "_default"},
	} {
		file := filepath.Join(dir, "edited.yml")
		must(t, os.WriteFile(file, []byte(strings.Replace(string(original), edit.from, edit.to, 1)), 0o644))

		out, err := demo(file)
		if err == nil || !strings.Contains(out, "the compose file uses "+edit.refused) {
			t.Errorf("%q is not refused: %v\n%s", edit.to, err, out)
		}
	}

	out, err := demo("../docker-compose.yml")
	t.Log(out)
	must(t, err)
	wantFailovers(t, out, "kill", "freeze", "partition")

	if after := inspect(identity); after != before {
		t.Errorf("the other cluster's container is %s, but was %s", after, before)
	}
}

// wantProjectRemoved checks that Docker has nothing of the project that a demo has named.
func wantProjectRemoved(t *testing.T, out string) {
	t.Helper()
	project := regexp.MustCompile(`paceline-demo-\w+`).FindString(out)
	if project == "" {
		t.Fatalf("the demo names no project:\n%s", out)
	}

	for _, list := range []string{"ps --all", "volume ls", "network ls"} {
		left, err := exec.Command("docker", append(strings.Fields(list), "--quiet", "--filter", "name="+project)...).Output()
		if err != nil || len(left) > 0 {
			t.Errorf("docker %s: %s, %v", list, left, err)
		}
	}
}

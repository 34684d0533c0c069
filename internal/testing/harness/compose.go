package harness

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Project is the cluster of a docker-compose.yml, with a name, an image tag and ports of its own.
type Project struct {
	// Argv and Env run Compose for this project.
	Argv, Env []string
	// Image is the tag of the nodes' image.
	Image string
	// Dir is the context in which [Project.BuildImage] builds. It has the binary as build/paceline.
	Dir string
	// Published has HOST:PORT for each variable by which the compose file publishes a port.
	Published map[string]string

	tb   testing.TB
	root string
}

// ComposePrograms returns the commands of Compose that are installed, the newer first. Without one, it skips the test.
func ComposePrograms(tb testing.TB) [][]string {
	tb.Helper()
	if exec.Command("docker", "version").Run() != nil {
		tb.Skip("needs a Docker engine")
	}

	var found [][]string
	if exec.Command("docker", "compose", "version").Run() == nil {
		found = append(found, []string{"docker", "compose"})
	}
	if exec.Command("docker-compose", "version").Run() == nil {
		found = append(found, []string{"docker-compose"})
	}
	if len(found) == 0 {
		tb.Skip("needs the program docker-compose, or docker compose")
	}
	return found
}

// NewProject prepares three or five nodes of the compose file in dir, and removes them and their image when the test ends.
// It starts nothing.
func NewProject(tb testing.TB, program []string, dir, repository string, nodes int) *Project {
	tb.Helper()
	root, err := RepositoryRoot()
	must(tb, err)

	name := fmt.Sprintf("paceline-e2e-%d", rand.Uint32())
	p := &Project{Image: repository + ":" + name, Dir: tb.TempDir(), Published: map[string]string{}, tb: tb, root: root}
	p.Argv = slices.Concat(program, []string{
		"-p", name, "-f", filepath.Join(dir, "docker-compose.yml"), "-f", filepath.Join(root, "e2e/testdata/compose-egress.yml"),
	})

	p.Env = append(Environment(), "PACELINE_IMAGE="+p.Image, "COMPOSE_PROFILES=")
	if nodes == 5 {
		p.Env = append(p.Env, "COMPOSE_PROFILES=five")
	}
	p.publish(nodes)

	tb.Cleanup(p.remove)
	return p
}

func (p *Project) publish(nodes int) {
	p.tb.Helper()
	variables := []string{"PACELINE_REDIS_PORT", "PACELINE_HTTPS_PORT", "PACELINE_SERVICE_PORT"}
	for i := range nodes {
		variables = append(variables, apiVariable(i), fmt.Sprintf("PACELINE_TRAFFIC_%d", i+1))
	}

	base := PortBase(p.tb)
	for i, variable := range variables {
		p.Env = append(p.Env, variable+"="+strconv.Itoa(base+i))
		p.Published[variable] = hostPort(Loopback, base+i)
	}
}

func apiVariable(node int) string { return fmt.Sprintf("PACELINE_PORT_%d", node+1) }

// API returns HOST:PORT of a node's API. The first node is 0.
func (p *Project) API(node int) string { return p.Published[apiVariable(node)] }

// BuildImage packs a binary as "make image" does, without a registry.
func (p *Project) BuildImage(binary string) {
	p.tb.Helper()
	for _, dir := range []string{"data/tmp", "keys", "etc/ssl/certs"} {
		must(p.tb, os.MkdirAll(filepath.Join(p.Dir, "build/rootfs", dir), 0o755))
	}

	for to, from := range map[string]string{"build/paceline": binary, "Dockerfile": filepath.Join(p.root, "Dockerfile.local")} {
		content, err := os.ReadFile(from)
		must(p.tb, err)
		must(p.tb, os.WriteFile(filepath.Join(p.Dir, to), content, 0o755))
	}

	if out, err := exec.Command("docker", "build", "-q", "-t", p.Image, p.Dir).CombinedOutput(); err != nil {
		p.tb.Fatalf("docker build: %v: %s", err, out)
	}
}

// Run runs a command of Compose, and returns all its output.
func (p *Project) Run(args ...string) (string, error) {
	out, err := p.command(args...).CombinedOutput()
	return string(out), err
}

// Up runs "up -d" with the image that was built, and further arguments.
func (p *Project) Up(args ...string) {
	p.tb.Helper()
	if out, err := p.Run(append([]string{"up", "-d", "--no-build"}, args...)...); err != nil {
		p.tb.Fatalf("up: %v: %s", err, out)
	}
}

// Container returns the ID of a node's container.
func (p *Project) Container(node string) string {
	p.tb.Helper()
	out, err := p.command("ps", "-q", node).Output()
	must(p.tb, err)
	return strings.TrimSpace(string(out))
}

func (p *Project) command(args ...string) *exec.Cmd {
	cmd := exec.Command(p.Argv[0], slices.Concat(p.Argv[1:], args)...)
	cmd.Env = p.Env
	return cmd
}

func (p *Project) remove() {
	if p.tb.Failed() {
		out, _ := p.Run("logs", "--tail", "8")
		p.tb.Log(out)
	}

	if out, err := p.Run("down", "-v", "-t", "5"); err != nil {
		p.tb.Errorf("down: %v: %s", err, out)
	}
	_ = exec.Command("docker", "image", "rm", p.Image).Run() // it may never have been built
}

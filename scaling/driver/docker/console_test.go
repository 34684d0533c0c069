//go:build linux

package docker_test

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
)

// toolsImage imports an image of some of this machine's programs, with their libraries.
func toolsImage(t *testing.T, name string, programs ...string) string {
	tier.Require(t, tier.Nightly)
	needsEngine(t)

	files := map[string]string{}
	for _, program := range programs {
		path, err := exec.LookPath(program)
		must(t, err)
		files["/bin/"+program] = path

		libraries, _ := exec.Command("ldd", path).Output() // it fails for a static program
		for word := range strings.FieldsSeq(string(libraries)) {
			if strings.HasPrefix(word, "/") {
				files[word] = word
			}
		}
	}

	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	must(t, w.WriteHeader(&tar.Header{Name: "tmp/", Typeflag: tar.TypeDir, Mode: 0o1777}))
	for inImage, path := range files {
		content, err := os.ReadFile(path)
		must(t, err)
		must(t, w.WriteHeader(&tar.Header{Name: inImage[1:], Mode: 0o755, Size: int64(len(content))}))
		_, _ = w.Write(content)
	}
	must(t, w.Close())

	image := own + "/" + name
	_, err := ask("POST", "/images/create?fromSrc=-&repo="+image, layer.Bytes())
	must(t, err)
	t.Cleanup(func() { _, _ = ask("DELETE", "/images/"+image+"?force=1", nil) })
	return image
}

func toolSpec(image, id string, argv ...string) driver.Spec {
	return driver.Spec{
		ID: id, Group: "web", Term: 1, Image: image, Command: argv[0], Args: argv[1:],
		Environment: map[string]string{"GREETING": "hello", "TMPDIR": "/tmp"},
	}
}

func TestConsoles(t *testing.T) {
	image := toolsImage(t, "shell", "sh", "cat", "sleep", "stty")
	drivertest.RunConsoles(t, func(t *testing.T) *drivertest.ConsoleHarness {
		return &drivertest.ConsoleHarness{
			Driver: openAt(t, docker.DefaultSocket).Driver,
			Spec:   func(id, script string) driver.Spec { return toolSpec(image, id, "/bin/sh", "-c", script) },
		}
	})
}

func TestAConsoleIsKilledInAnImageWithoutAShell(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs the right to signal a container's user")
	}
	image := toolsImage(t, "bare", "sleep")
	n := openAt(t, docker.DefaultSocket)
	n.run(t, toolSpec(image, "host", "/bin/sleep", "120"))

	s, err := n.ExecConsole(t.Context(), "host", driver.ConsoleExec{Argv: []string{"sleep", "119"}})
	must(t, err)
	s.Close()

	drivertest.Eventually(t, "the command is gone", func() bool {
		top, err := ask("GET", "/containers/"+docker.ContainerName(n.Driver, "host")+"/top", nil)
		return err == nil && !strings.Contains(top, "sleep 119")
	})
}

// pausingWriter counts bytes, after a pause that outlasts the engine's patience with the output of an ended command.
type pausingWriter struct {
	pause sync.Once
	total int
}

func (w *pausingWriter) Write(b []byte) (int, error) {
	w.pause.Do(func() { <-time.After(7 * time.Second) })
	w.total += len(b)
	return len(b), nil
}

func TestASlowClientGetsAllOutput(t *testing.T) {
	image := toolsImage(t, "slow", "sh", "cat", "sleep")
	n := openAt(t, docker.DefaultSocket)
	n.run(t, toolSpec(image, "host", "/bin/sleep", "120"))

	run := func(stdout io.Writer, argv ...string) {
		s, err := n.ExecConsole(t.Context(), "host", driver.ConsoleExec{Argv: argv})
		must(t, err)
		defer s.Close()

		if exit, err := s.Wait(stdout, io.Discard); err != nil || !exit.Clean() {
			t.Fatalf("%+v, %v", exit, err)
		}
	}

	// The command ends while all of the engine's buffers are full. It notes one byte for each block that it has written.
	var out pausingWriter
	run(&out, "sh", "-c", `: >/tmp/blocks; while printf %4096s; do echo >>/tmp/blocks; done & sleep 2; kill -9 $!`)

	var blocks bytes.Buffer
	run(&blocks, "cat", "/tmp/blocks")
	if written := blocks.Len() * 4096; out.total < written {
		t.Errorf("%d of %d bytes", out.total, written)
	}
}

//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// Neither service has a restart policy, and both exit with status 0: the server does so on a signal, as nginx does.
const completionFile = `
name: once
services:
  server:
    image: %[1]s
    command: [/bin/sh, -c, "trap 'exit 0' TERM; echo ready; /bin/sleep 3600 & wait"]
    tmpfs: [/data]
    x-paceline: {group: {update: {bake: 100ms}}}
  seed:
    image: %[1]s
    command: [/bin/sh, -c, "echo seeded"]
    tmpfs: [/data]
    depends_on: [server]
`

// composeNode starts one node with Docker, and writes a Compose file from a format that takes the image's name.
func composeNode(t *testing.T, format string) (*fleet, string) {
	needs(t, "docker", "ldd")
	needsEngine(t)

	file := filepath.Join(t.TempDir(), "compose.yaml")
	must(t, os.WriteFile(file, fmt.Appendf(nil, format, serveImage(t)), 0o600))
	f := running(t, 1, "--docker", "--trust-deployers")
	owner := ownerFilter(f.nodes[0])
	t.Cleanup(func() {
		f.shutDown()
		harness.RemoveContainers(t, owner)
	})
	return f, file
}

func TestASeederCompletesAndAStoppedServerIsReplaced(t *testing.T) {
	inCI(t)
	t.Parallel()
	f, file := composeNode(t, completionFile)

	// await waits until a group's instances, oldest first, are in some states, and returns the first one.
	await := func(group, want string) (first fsm.Instance) {
		eventually(t, 2*time.Minute, group+" "+want, func() error {
			st, err := f.any().GroupStatus(t.Context(), group)
			if err != nil {
				return err
			}

			var states []string
			for _, i := range st.Instances {
				states = append(states, string(i.State))
			}
			if strings.Join(states, " ") != want {
				return fmt.Errorf("%+v", st.Instances)
			}
			first = st.Instances[0]
			return nil
		})
		return first
	}

	t.Log(f.cli("apply", "-f", file, "--wait"))
	await("once-seed", "stopped")
	eventually(t, time.Minute, "the server's handler of signals", func() error {
		if logs := f.cli("logs", "once-server"); !strings.Contains(logs, "ready") {
			return fmt.Errorf("its log is %q", logs)
		}
		return nil
	})

	server := outputOf(t, "docker", "ps", "-q", "-f", "label=paceline.instance="+await("once-server", "running").ID)
	outputOf(t, "docker", "stop", strings.TrimSpace(server))
	if reason := await("once-server", "failed running").Reason; !strings.HasPrefix(reason, "exit status 0") || !strings.Contains(reason, "stopped by a signal") {
		t.Errorf("the server has failed with %q", reason)
	}

	f.cli("apply", "-f", file, "--wait")
	await("once-seed", "stopped")
	for command, want := range map[string]string{"logs once-seed": "seeded", "group status once-seed": "completed", "status": "completed"} {
		if out := f.cli(strings.Fields(command)...); !strings.Contains(out, want) {
			t.Errorf("%s lacks %q:\n%s", command, want, out)
		}
	}

	// Unlike apply, up runs the seeder again.
	t.Log(f.cli("compose", "-f", file, "up", "-d"))
	await("once-seed", "stopped stopped")
	if out := f.cli("compose", "-f", file, "ps", "seed"); !strings.Contains(out, "completed") {
		t.Errorf("ps prints:\n%s", out)
	}
}

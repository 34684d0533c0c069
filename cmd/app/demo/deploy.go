package demo

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// deploy rolls out a good version and a broken one under load, by the commands that a user types.
func (s *story) deploy(ctx context.Context) error {
	s.chapter("Deploy under load: a good version, one that cannot start, and one that returns errors")
	at := time.Now()
	if err := s.command(ctx, "replaced", "deploy", groupName, "--env", "COLOR=blue", "--bake", "1s", "--max-surge", "2"); err != nil {
		return err
	}
	s.fact("deploy to all replaced     %s", round(time.Since(at)))
	const broken = "#!/bin/sh\necho 'cannot read config: no such key db_url'\nexit 3\n"
	if err := os.WriteFile(filepath.Join(s.fleet.dir, "broken"), []byte(broken), 0o755); err != nil {
		return err
	}
	at = time.Now()
	if err := s.command(ctx, "rolled back", "deploy", groupName, "./broken"); err != nil {
		return err
	}
	s.fact("bad deploy to rolled back  %s", round(time.Since(at)))
	return s.badCanary(ctx)
}

// badCanary deploys a version that passes its health check and fails one request in five.
// It takes a group of its own, of a fixed size. A verdict needs several times the load that web can carry:
// web's autoscaler would keep a reserve for that swing, and the backtest would show nothing but that peak.
func (s *story) badCanary(ctx context.Context) error {
	const rate = 200
	if err := s.command(ctx, canaryGroup, "deploy", canaryGroup,
		"--command", "@sample", "--check-http", "/healthz", "--cpu", "0.1", "--min", "2", "--bake", "200ms", "--host", canaryGroup); err != nil {
		return err
	}
	s.say("sending %d requests/s to %s; its next version passes health checks but fails one request in five", rate, canaryGroup)
	visitors := startLoad(ctx, s.fleet.proxies(), canaryGroup, rate, 0)
	defer visitors.end()
	at := time.Now()
	if err := s.command(ctx, "worse than", "deploy", canaryGroup, "--env", "SAMPLE_FAULT=flaky", "--canary", "10%,25%"); err != nil {
		return err
	}
	s.fact("bad canary to rolled back  %s, %d of %d requests got an error", round(time.Since(at)), visitors.retried.Load(), visitors.sent.Load())
	return nil
}

// command runs paceline in the demo's directory and tells what it prints, which must include a text.
func (s *story) command(ctx context.Context, want string, args ...string) error {
	s.say("$ paceline %s", strings.Join(args, " "))
	node := s.fleet.agents[max(0, slices.IndexFunc(s.fleet.agents, (*agent).running))]
	cmd := exec.CommandContext(ctx, node.binary, append(args, "--endpoint", node.api)...)
	var complaint strings.Builder
	cmd.Dir, cmd.Stderr = s.fleet.dir, &complaint
	cmd.Env = []string{"HOME=" + cmd.Dir, "TMPDIR=" + os.TempDir()} // without the user's login to another cluster
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	seen := false
	for lines := bufio.NewScanner(out); lines.Scan(); {
		s.say("%s", lines.Text())
		seen = seen || strings.Contains(lines.Text(), want)
	}
	if err := cmd.Wait(); !seen {
		return fmt.Errorf("the command's output does not contain %q (%v): %s", want, err, complaint.String())
	}
	return nil
}

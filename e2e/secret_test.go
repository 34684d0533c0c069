//go:build linux

package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// TestSecrets gives instances a secret and looks for it everywhere else: on the disks, in
// the memory of no other process' environment or command line, in backups, in answers, in
// logs, and in what a node prints when it crashes. A new value reaches the instances.
func TestSecrets(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 3)
	first, second := "canary-"+strings.Repeat("x", 20), "robin-"+strings.Repeat("y", 20)
	c := f.any()
	_, err := c.PutSecret(t.Context(), "shop-db", []byte(first))
	must(t, err)
	_, err = c.PutTemplate(t.Context(), fsm.Template{
		Name: "shop", Driver: "process", Command: fsm.SampleCommand, HealthCheck: &fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/healthz"},
		Secrets: map[string]fsm.SecretUse{"DB_PASSWORD": {Secret: "shop-db"}, "db.key": {Secret: "shop-db", As: fsm.SecretAsFile}},
	})
	must(t, err)
	_, err = c.PutGroup(t.Context(), fsm.Group{Name: "shop", Template: "shop", MinSize: 1, MaxSize: 2, Desired: 1})
	must(t, err)
	f.converged("shop")
	dirs := f.haveSecret("shop", first)
	f.nowhere(t, c, first)

	_, err = c.PutSecret(t.Context(), "shop-db", []byte(second))
	must(t, err)
	eventually(t, settleDeadline, "instances with the new value", func() error {
		for id, pid := range f.pids("shop") {
			if env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid)); err != nil || !bytes.Contains(env, []byte(second)) {
				return fmt.Errorf("%s has the old value: %v", id, err)
			}
		}
		return nil
	})
	f.converged("shop")
	f.haveSecret("shop", second)
	for _, dir := range dirs {
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the secrets of an instance that has ended are still there: %v", err)
		}
	}
	if err := c.DeleteSecret(t.Context(), "shop-db"); client.CodeOf(err) != fsm.Conflict {
		t.Errorf("a secret that instances need was removed: %v", err)
	}
	f.nodes[0].stop(syscall.SIGABRT) // Go prints all goroutines
	f.nowhere(t, f.client(f.nodes[1:]...), first)
	f.nowhere(t, f.client(f.nodes[1:]...), second)
}

// haveSecret checks that the instances of a group have a secret as variable and as file,
// and returns the directories of the files.
func (f *fleet) haveSecret(group, value string) (dirs []string) {
	f.t.Helper()
	for id, pid := range f.pids(group) {
		env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
		must(f.t, err)
		dir := ""
		for entry := range strings.SplitSeq(string(env), "\x00") {
			if d, is := strings.CutPrefix(entry, "PACELINE_SECRETS="); is {
				dir = d
			}
		}
		file, err := os.ReadFile(filepath.Join(dir, "db.key"))
		info, _ := os.Stat(filepath.Join(dir, "db.key"))
		if err != nil || string(file) != value || info.Mode().Perm() != 0o400 || !bytes.Contains(env, []byte("DB_PASSWORD="+value+"\x00")) {
			f.t.Errorf("instance %s has not got the secret: %v %v", id, err, info)
		}
		dirs = append(dirs, dir)
	}
	return dirs
}

// nowhere looks for a text where strangers could read it.
func (f *fleet) nowhere(t *testing.T, c *client.Client, text string) {
	t.Helper()
	must(t, filepath.WalkDir(f.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil // files come and go
		}
		if b, err := os.ReadFile(path); err == nil && bytes.Contains(b, []byte(text)) {
			t.Errorf("%s has the secret", path)
		}
		return nil
	}))
	lines, err := filepath.Glob("/proc/[0-9]*/cmdline")
	must(t, err)
	for _, line := range lines {
		if b, err := os.ReadFile(line); err == nil && bytes.Contains(b, []byte(text)) {
			t.Errorf("%s has the secret", line)
		}
	}
	r, err := c.SaveSnapshot(t.Context())
	must(t, err)
	backup, err := io.ReadAll(r)
	must(t, errors.Join(err, r.Close()))
	if bytes.Contains(backup, []byte(text)) {
		t.Error("a backup has the secret")
	}
	for _, path := range []string{
		"/v1/secrets", "/v1/templates", "/v1/templates/shop", "/v1/groups/shop", "/v1/groups/shop/status", "/v1/instances", "/v1/activities", "/v1/events", "/v1/status", "/v1/audit", "/metrics",
	} {
		answer, err := c.Raw(context.WithoutCancel(t.Context()), http.MethodGet, path, nil)
		must(t, err)
		if bytes.Contains(answer.Body, []byte(text)) {
			t.Errorf("%s tells the secret", path)
		}
	}
}

// TestLogsMaskSecrets has a program print its secret and its token, and reads that at each node.
func TestLogsMaskSecrets(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 2, "--allow", "/bin/sh")
	f.wantMaskedLogs("/bin/sh")
}

func TestLogsOfContainersMaskSecrets(t *testing.T) {
	t.Parallel()
	inCI(t)
	f, image := containerFleet(t, 1)
	f.wantMaskedLogs("/usr/bin/bash", "--image", image)
}

// wantMaskedLogs deploys a shell that prints its secret, which only exec and run may show.
func (f *fleet) wantMaskedLogs(shell string, flags ...string) {
	const password, printing = "open-sesame", `echo "db://u:$PASSWORD@db $PACELINE_TOKEN"`
	_, err := f.any().PutSecret(f.t.Context(), "password", []byte(password))
	must(f.t, err)
	f.cli(append([]string{
		"deploy", "shop", "--command", shell, "--arg", "-c", "--arg", printing + "; exec /usr/bin/sleep 3600",
		"--secret", "PASSWORD=password", "--check", "none", "--bake", "0",
	}, flags...)...)

	const masked = "db://u:***********@db "
	for _, n := range f.nodes {
		for _, c := range []struct {
			args []string
			want string
		}{
			{[]string{"logs", "shop", "--timestamps"}, masked + "****"},
			{[]string{"run", "shop", "--", shell, "-c", printing}, password},
			{[]string{"runs", "logs", "shop", "1"}, masked},
			{[]string{"exec", "shop", "--", shell, "-c", printing}, password},
		} {
			eventually(f.t, settleDeadline, c.args[0]+" at "+n.name, func() error {
				out, _ := paceline(f.t.Context(), append([]string{"--endpoint", n.api()}, c.args...)...)
				if !strings.Contains(out, c.want) {
					return fmt.Errorf("got %q, want %q", out, c.want)
				}
				return nil
			})
		}
	}
}

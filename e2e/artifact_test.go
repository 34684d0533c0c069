//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// TestArtifacts uploads a real program, runs it on a node that has no copy as well, and loses copies.
func TestArtifacts(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 4, "--allow-artifacts")
	says := func(want string, args ...string) string {
		t.Helper()
		out, _ := paceline(t.Context(), append(args, "-e", f.nodes[0].api())...)
		if !strings.Contains(out, want) {
			t.Fatalf("paceline %v does not say %q:\n%s", args, want, out)
		}
		return out
	}
	eventually(t, settleDeadline, "nodes that allow artifacts", func() error {
		nodes, err := f.nodes[0].cli().ListNodes(t.Context())
		for k := 0; err == nil && k < len(f.nodes); k++ {
			if k >= len(nodes.Items) || nodes.Items[k].ArtifactPlatform == "" {
				err = errors.New("one does not")
			}
		}
		return err
	})
	says("to 3 nodes", "artifact", "upload", os.Getenv(binEnv))
	says("is already on", "template", "create", "web", "--artifact", os.Getenv(binEnv), "--arg", "sample", "--check", "tcp")
	digest := strings.TrimSpace(says("sha256:", "artifact", "list", "-o", "name"))
	hex := strings.TrimPrefix(digest, "sha256:")
	says("is not an executable in", "template", "update", "web", "--command", "typo")
	_, err := f.any().PutGroup(t.Context(), fsm.Group{Name: "web", Template: "web", MaxSize: 4, Desired: 4})
	must(t, err)
	f.converged("web")
	for _, i := range f.active("web") {
		if exe, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", i.PID)); err != nil || !strings.Contains(exe, hex) {
			t.Errorf("instance %s runs %s, %v", i.ID, exe, err)
		}
	}

	for _, n := range f.nodes[:2] {
		must(t, os.RemoveAll(filepath.Join(n.dir, "artifacts")))
	}
	eventually(t, settleDeadline, "three copies", func() error {
		if copies, _ := filepath.Glob(filepath.Join(f.dir, "*", "artifacts", hex)); len(copies) < 3 {
			return fmt.Errorf("there are %v", copies)
		}
		return nil
	})

	// A token for some groups gets at no files by their digest, but may upload the same ones.
	made := says("", "token", "create", "ci", "--role", "deployer", "--groups", "shop-*")
	var token string
	for word := range strings.FieldsSeq(made) {
		if fsm.TokenMark(word) != nil {
			token = "--token=" + word
		}
	}
	script := filepath.Join(t.TempDir(), "job")
	must(t, os.WriteFile(script, []byte("#!/bin/sh\n"), 0o700))
	says("uploaded job", "artifact", "upload", script)
	says("is used by", "artifact", "delete", digest)
	says("is not accessible", "template", "create", "shop-a", "--artifact", digest, "--command", "/bin/cat", token)
	says("uploaded job", "template", "create", "shop-a", "--artifact", script, token)
	says("job", "template", "get", "shop-a")

	must(t, os.WriteFile(script+"2", []byte("#!/bin/sh\n"), 0o700))
	says("choose one of: job, job2", "deploy", "several", filepath.Dir(script))
	eventually(t, settleDeadline, "the upload in the audit trail", func() error {
		if out, _ := paceline(t.Context(), "audit", "list", "--actor", "ci", "-o", "json", "-e", f.nodes[0].api()); !strings.Contains(out, "PutArtifact") {
			return errors.New(out)
		}
		return nil
	})
}

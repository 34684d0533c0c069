package machines_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/machines"
	"github.com/pacelinehq/paceline/cmd/cli/ssh"
	"github.com/pacelinehq/paceline/cmd/node/config"
)

func TestAddresses(t *testing.T) {
	for _, test := range []struct {
		name  string
		hosts [][]string
		want  string
	}{
		{"the target's own", [][]string{{"10.0.0.1", a, "10.0.0.1"}, {"10.0.0.2", b, "10.0.0.2"}}, "[10.0.0.1 10.0.0.2]"},
		{"an alias prefers public IPv4", [][]string{{"web", "10.19.0.5", "2001:db8::1", a}}, "[" + a + "]"},
		{"all are mapped", [][]string{{a, "172.31.0.1"}, {b, "172.31.0.2"}}, "[172.31.0.1 172.31.0.2]"},
		{"one is mapped", [][]string{{a, a}, {b, "172.31.0.2"}}, "[" + a + " " + b + "]"},
		{"a forwarded port", [][]string{{"127.0.0.1", "10.0.2.15"}}, "[10.0.2.15]"},
		{"only IPv6", [][]string{{"web", "2001:db8::1"}}, "[2001:db8::1]"},
		{"none", [][]string{{"web"}}, "has no address"},
	} {
		addresses, err := machines.ChooseAddresses(test.hosts)
		got := fmt.Sprint(addresses)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%s: got %s, want %s", test.name, got, test.want)
		}
	}
}

// The CLI must not import the node's configuration, so this test compares the two.
func TestCheckedPortsAreTheNodes(t *testing.T) {
	public, closed := config.FirewallPorts(config.DefaultPortBase)
	for _, port := range machines.NodePorts {
		if !slices.ContainsFunc(slices.Concat(public, closed), func(n int) bool { return port[4:] == fmt.Sprint(n) }) {
			t.Errorf("the node has no port %s", port)
		}
	}
}

func TestParseSetting(t *testing.T) {
	for text, isValid := range map[string]bool{"zone=a": true, "--label=a=b c": true, "zone": false, "join=x": false, "ZONE=a": false, "zone=\xe4": false, "zone=a\nPACELINE_INSECURE=true": false} {
		if _, err := machines.ParseSetting(text); (err == nil) != isValid {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestFindBinary(t *testing.T) {
	var archive bytes.Buffer
	zipped := gzip.NewWriter(&archive)
	files := tar.NewWriter(zipped)
	for name, content := range map[string]string{"p/paceline": binaryOf("v1"), "p/docs/paceline": "text"} {
		must(t, files.WriteHeader(&tar.Header{Name: name, Size: int64(len(content))}))
		_, _ = io.WriteString(files, content)
	}
	must(t, files.Close())
	must(t, zipped.Close())

	t.Chdir(t.TempDir())
	for name, content := range map[string]string{
		"bin/paceline": "a binary for another system", "linux": binaryOf("v1"), "cut.tar.gz": archive.String()[:archive.Len()-4],
		"dist/paceline_v1_linux_amd64.tar.gz": archive.String(), "dist/paceline_v1_linux_amd64.deb": "",
	} {
		must(t, os.MkdirAll(filepath.Dir(name), 0o700))
		must(t, os.WriteFile(name, []byte(content), 0o600))
	}

	for _, test := range []struct{ executable, version, flag, wantError string }{
		{"linux", "v1", "", ""},
		{"bin/paceline", "v1", "", ""},
		{"bin/paceline", "v2", "", "make dist PLATFORMS=linux/amd64"},
		{"usr/bin/paceline", "v1", "", "make dist PLATFORMS=linux/amd64"}, // the working directory is not searched
		{"bin/paceline", "v2", "dist", ""},
		{"bin/paceline", "v2", "dist/paceline_v1_linux_amd64.tar.gz", ""},
		{"bin/paceline", "v2", "linux", ""},
		{"linux", "v1", "bin/paceline", "is not a binary for linux/amd64"},
		{"linux", "v1", "cut.tar.gz", "is damaged"},
		{"linux", "v1", "nothing", "nothing"},
	} {
		o := &machines.Operator{Executable: test.executable, Version: test.version, Binary: test.flag}
		sum, err := o.FindBinary("linux/amd64")
		if test.wantError != "" {
			wantError(t, err, test.wantError)
		} else if sum != sumOf(binaryOf("v1")) {
			t.Errorf("%+v: %v", test, err)
		}
	}
}

// fakeConn is a machine whose user has sudo with a password. It runs the loader, but replaces the steps with one that changes nothing.
type fakeConn struct {
	password string
	commands []string
}

func (c *fakeConn) Close() {}

func (c *fakeConn) Run(ctx context.Context, command string, stdin io.Reader, stdout, stderr io.Writer) error {
	c.commands = append(c.commands, command)
	command, hasSudo := strings.CutPrefix(command, `sudo -S -k -p "" `)
	if !hasSudo {
		return &ssh.ExitError{Code: 1}
	}

	input, _ := io.ReadAll(stdin)
	lines := strings.SplitN(string(input), "\n", 3)
	if lines[0] != c.password {
		_, _ = io.WriteString(stderr, "Sorry, try again.\n")
		return &ssh.ExitError{Code: 1}
	}
	if len(lines) < 3 {
		return nil
	}

	script, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(lines[1], "script:"))
	call, isKnown := strings.CutPrefix(string(script), machines.Steps)
	if !isKnown {
		return &ssh.ExitError{Code: 1}
	}
	harmless := `step_echo() { printf '%s|' "$@"; cat; }; step_fail() { echo one >&2; echo two >&2; exit 3; }` + call

	// The password stays in the input, as it does if sudo has not asked for it.
	cmd := exec.CommandContext(ctx, "sh", "-c", "echo Welcome; "+command)
	cmd.Stdin = strings.NewReader(lines[0] + "\nscript:" + base64.StdEncoding.EncodeToString([]byte(harmless)) + "\n" + lines[2])
	cmd.Stdout, cmd.Stderr = stdout, stderr
	if cmd.Run() != nil {
		return &ssh.ExitError{Code: cmd.ProcessState.ExitCode()}
	}
	return nil
}

func TestShellKeepsSecretsOffCommandLines(t *testing.T) {
	target, conn := ssh.Target{User: "anna", Host: "web"}, &fakeConn{password: "hunter2"}
	_, err := machines.BecomeRoot(t.Context(), target, conn, func(string) (string, error) { return "wrong", nil })
	wantError(t, err, "sudo has refused anna@web: Sorry, try again.")

	shell, err := machines.BecomeRoot(t.Context(), target, conn, func(string) (string, error) { return "hunter2", nil })
	must(t, err)
	const odd = "it's $(exit 1) `false` \\ \"\n*"
	output, err := shell.Run(t.Context(), []byte("\x00\xff\nrest"), "echo", "plj1-secret", odd)
	if want := "plj1-secret|" + odd + "|\x00\xff\nrest"; err != nil || output != want {
		t.Errorf("got %q, %v; want %q", output, err, want)
	}

	_, err = shell.Run(t.Context(), nil, "fail")
	wantError(t, err, `anna@web: the step "fail" failed: one; two`)
	if all := strings.Join(conn.commands, "\n"); strings.Contains(all, "hunter2") || strings.Contains(all, "plj1") {
		t.Errorf("a command line has a secret: %s", all)
	}
}

func TestStepsHaveValidSyntax(t *testing.T) {
	if output, err := exec.CommandContext(t.Context(), "sh", "-n", "steps.sh").CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, output)
	}
}

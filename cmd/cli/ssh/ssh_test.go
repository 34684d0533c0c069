package ssh_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/ssh"
	"github.com/pacelinehq/paceline/internal/testing/sshtest"
)

func TestTargets(t *testing.T) {
	for text, want := range map[string]ssh.Target{
		"web_1":                        {Host: "web_1"},
		"root@203.0.113.1":             {User: "root", Host: "203.0.113.1"},
		"ssh://anna@corp@example:2222": {User: "anna@corp", Host: "example", Port: 2222},
		"root@2001:db8::1":             {User: "root", Host: "2001:db8::1"},
		"[2001:db8::1]":                {Host: "2001:db8::1"},
		"[2001:db8::1]:22":             {Host: "2001:db8::1", Port: 22},
	} {
		got, err := ssh.ParseTarget(text)
		again, _ := ssh.ParseTarget(got.String())
		if err != nil || got != want || again != want {
			t.Errorf("%s: got %+v, then %+v: %v", text, got, again, err)
		}
	}

	for _, text := range []string{"", "-v", "root@-v", "-l@host", "ssh://-v", "[-v]", "[-v]:22", "@host", "root@", "a b", "a;b", "$(a)@b", "a\n", "a:0", "a:65536", "a:", "a/b", "fe80::1%$(a)"} {
		if got, err := ssh.ParseTarget(text); err == nil {
			t.Errorf("%q is accepted as %+v", text, got)
		}
	}
}

func open(t *testing.T, m *sshtest.Machine) (*ssh.Conn, error) {
	target, err := ssh.ParseTarget(m.Target)
	if err != nil {
		t.Fatal(err)
	}
	return ssh.Open(t.Context(), target)
}

func TestCommandsShareOneConnection(t *testing.T) {
	m := sshtest.NewNetwork(t).Start(sshtest.Known, "")
	conn, err := open(t, m)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	var stdout, stderr strings.Builder
	err = conn.Run(t.Context(), "sh -s", strings.NewReader("echo out; echo err >&2; exit 3"), &stdout, &stderr)
	exited, hasExited := errors.AsType[*ssh.ExitError](err)
	if !hasExited || exited.Code != 3 || stdout.String() != "out\n" || stderr.String() != "err\n" {
		t.Errorf("got %v, %q and %q", err, &stdout, &stderr)
	}
	if got := m.Connections.Load(); got != 1 {
		t.Errorf("two commands made %d connections", got)
	}

	conn.Close()
	if err := conn.Run(t.Context(), "true", nil, nil, nil); err != nil || m.Connections.Load() != 2 {
		t.Errorf("a command after the connection's end made %d connections in all: %v", m.Connections.Load(), err)
	}
}

func TestFailuresAreOneLine(t *testing.T) {
	network := sshtest.NewNetwork(t)
	down := network.Start(sshtest.Known, "")
	machines := map[string]*sshtest.Machine{
		"the host key has changed":  network.Start(sshtest.Changed, ""),
		"the host key is not known": network.Start(sshtest.Unknown, ""),
		"Connection refused":        down,
	}
	down.Stop()

	for want, m := range machines {
		_, err := open(t, m)
		failure, isOfSSH := errors.AsType[*ssh.Error](err)
		if !isOfSSH || !strings.Contains(failure.Detail, want) || strings.Contains(failure.Detail, "\n") {
			t.Errorf("got %v, want %q", err, want)
		} else if failure.NeedsAnswer != strings.Contains(want, "not known") {
			t.Errorf("%v: NeedsAnswer is %t", err, failure.NeedsAnswer)
		}
	}
}

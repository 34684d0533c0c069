//go:build linux

package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
)

// here runs a command of the program on the node's machine.
func (n *node) here(args ...string) (string, error) {
	cmd := exec.Command("ip", append([]string{"netns", "exec", n.ns, os.Getenv(binEnv)}, args...)...)
	cmd.Env = append(os.Environ(), "PACELINE_DATA_DIR="+n.dir) // the machines share a home directory
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestInvitations makes a closed cluster of three machines with nothing prepared: three
// commands and one invitation.
func TestInvitations(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := newFleet(t, 3)
	wire(t, f)
	agent := func(n *node, more ...string) {
		n.argv = append([]string{"agent", "--name", n.name, "--data-dir", n.dir, "--advertise", "auto"}, more...)
		n.start()
	}
	first := f.nodes[0]
	agent(first)
	join := ""
	eventually(t, settleDeadline, "an invitation", func() error {
		out, err := first.here("node", "invite", "--uses", "2")
		if err != nil {
			return errors.New(out)
		}
		join = regexp.MustCompile(`plj1-\S+`).FindString(out)
		return nil
	})
	for _, n := range f.nodes[1:] {
		agent(n, "--join", join)
	}
	together := func(count int, nodes ...*node) {
		t.Helper()
		eventually(t, settleDeadline, fmt.Sprintf("a closed cluster of %d", count), func() error {
			for _, n := range nodes {
				out, err := n.here("cluster", "status", "-o", "json")
				if err != nil {
					return errors.New(out)
				}
				var st client.ClusterStatus
				if err := json.Unmarshal([]byte(out), &st); err != nil {
					return err
				}
				if st.Quorum.Healthy != count || len(st.Members) != count || len(st.Insecure) > 0 {
					return fmt.Errorf("%s sees %s", n.name, out)
				}
			}
			return nil
		})
	}
	lastCommand := time.Now()
	together(3, f.nodes...)
	t.Logf("three voters %s after the last command", time.Since(lastCommand).Round(time.Millisecond))
	fromElsewhere(t, f)

	// The invitation is used up; a machine that has joined starts again with it.
	second, third := f.nodes[1], f.nodes[2]
	first.kill()
	third.kill()
	third.start()
	eventually(t, settleDeadline, "n3 finding n2, although the node that invited it is gone", func() error {
		out, err := third.here("cluster", "status", "-o", "json")
		if err != nil || !strings.Contains(strings.ReplaceAll(out, " ", ""), `"healthy":2`) {
			return errors.New(out)
		}
		return nil
	})
	first.start()
	together(3, f.nodes...)
	if out, err := first.here("node", "remove", "n3", "--force"); err != nil {
		t.Fatal(out)
	}
	if third.gone() == 0 {
		t.Error("a removed node ends as if all were well")
	}
	together(2, first, second)
	third.dir += "-new"
	third.argv = append(third.argv[:len(third.argv):len(third.argv)], "--data-dir", third.dir)
	third.refuses("invitation")
	strangersGetNothing(t, first)
}

// fromElsewhere uses the cluster from a machine that is no node, with nothing but a token.
// The next node takes over when the one that it named is gone.
func fromElsewhere(t *testing.T, f *fleet) {
	t.Helper()
	first := f.nodes[0]
	out, err := first.here("token", "create", "anna", "--role", "operator", "--groups", "web", "-o", "json")
	var token client.NewToken
	if err != nil || json.Unmarshal([]byte(out), &token) != nil {
		t.Fatal(out)
	}
	file := filepath.Join(t.TempDir(), "login.json")
	laptop := func(stdin string, args ...string) (string, error) {
		cmd := exec.Command(os.Getenv(binEnv), args...)
		cmd.Env, cmd.Stdin = append(os.Environ(), "PACELINE_LOGIN_FILE="+file), strings.NewReader(stdin)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	node := "https://" + first.ip + ":7700"
	if out, err := laptop("", "status", "-e", node); err == nil {
		t.Errorf("a stranger sees the cluster: %s", out)
	}
	if out, err := laptop("pl_anna_"+strings.Repeat("A", 43)+"_"+strings.Repeat("A", 22), "login", node); err == nil || !strings.Contains(out, "does not belong to the cluster that issued the token") {
		t.Errorf("a token of another cluster is sent to this one: %v %s", err, out)
	}
	if out, err := laptop(token.Token+"\n", "login", node); err != nil {
		t.Fatal(out)
	}
	if out, err := laptop("", "group", "scale", "other", "3"); err == nil || !strings.Contains(out, "not accessible to token anna") {
		t.Errorf("a token for one group scales another: %s", out)
	}
	first.kill()
	if out, err := laptop("", "status"); err != nil || !strings.Contains(out, "n2") {
		t.Errorf("without the node that was logged in to: %v %s", err, out)
	}
	first.start()
}

// strangersGetNothing speaks to a node's ports as one who has no key.
func strangersGetNothing(t *testing.T, n *node) {
	for _, addr := range []string{n.peer(), n.gossip()} {
		conn, err := net.Dial("tcp", addr)
		must(t, err)
		_, err = conn.Write([]byte("PL\x01s\x00\x0b{\"f\":\"spy\"}"))
		must(t, err)
		b := make([]byte, 1<<16)
		k, _ := conn.Read(b)
		if said := string(b[:k]); strings.Contains(said, "n1") || strings.Contains(said, `"`) {
			t.Errorf("a stranger at %s is told %q", addr, said)
		}
		_ = conn.Close()
	}
}

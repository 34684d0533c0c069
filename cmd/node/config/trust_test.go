//go:build linux

package config_test

import (
	"net"
	"os"
	"reflect"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
)

func TestTrustOpensNoProgramOrNetworkOfTheHost(t *testing.T) {
	c := config.Config{TrustDeployers: true}
	want := &fsm.NodeAllows{Environment: []string{"*"}, Images: []string{"*"}, Root: true}
	if got := c.Allows(); !reflect.DeepEqual(got, want) || !c.AllowsArtifacts() {
		t.Errorf("it allows %+v, and artifacts: %v", got, c.AllowsArtifacts())
	}
}

func TestTrustGivesProcessesNoSocketOfAnEngineThatTheNodeDoesNotUse(t *testing.T) {
	t.Chdir(t.TempDir())
	socket, err := net.Listen("unix", "docker.sock")
	if err == nil {
		defer socket.Close() //nolint:errcheck // nothing was sent
		err = os.Chmod("docker.sock", 0o666)
	}
	if err != nil {
		t.Fatal(err)
	}

	for _, trusts := range []bool{false, true} {
		c := config.Config{TrustDeployers: trusts, InstanceAddress: "10.0.0.1", Docker: config.Docker{Socket: "docker.sock"}}
		if c.ExposesDockerSocket() != trusts {
			t.Errorf("with trust %v, the socket counts as exposed: %v", trusts, !trusts)
		}
		if c.TrustsProcesses() {
			t.Errorf("with trust %v, a console gets a shell that can open the socket", trusts)
		}
	}
}

func TestOnlyTrustGivesAShell(t *testing.T) {
	for _, trusts := range []bool{false, true} {
		c := config.Config{TrustDeployers: trusts, AllowArtifacts: true, InstanceAddress: "10.0.0.1", Docker: config.Docker{Socket: t.TempDir() + "/none.sock"}}
		if c.TrustsProcesses() != trusts {
			t.Errorf("with trust %v, a console gets a shell: %v", trusts, !trusts)
		}

		c.InstanceAddress = "203.0.113.1"
		if c.TrustsProcesses() {
			t.Error("a console gets a shell on a node that starts no instances")
		}
	}
}

package agent_test

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/spawn"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// mariaDBHost exists only in the test's own network namespace. MariaDB never blocks loopback.
	mariaDBHost   = "192.0.2.1"
	mariaDBAddr   = mariaDBHost + ":3306"
	inNamespace   = "PACELINE_TEST_IN_NAMESPACE"
	allowedErrors = 8
)

func TestMariaDBDoesNotBlockItsChecker(t *testing.T) {
	tier.Require(t, tier.CI)
	if os.Getenv(inNamespace) == "" {
		repeatInNamespace(t)
		return
	}

	server, log := startMariaDB(t)
	check := fsm.HealthCheck{Type: fsm.CheckTCP, Timeout: fsm.Duration(10 * time.Second)}
	repeat := func(what string, pid int, proxied bool) {
		st := driver.Status{Address: mariaDBAddr, PID: pid, Ports: &fsm.PublishedPorts{{Container: 3306, Node: 3306}}}
		probe := agent.NewTCPCheck(st, check, proxied)
		for range 4 * allowedErrors {
			if _, err := probe(t.Context()); err != nil {
				t.Fatalf("%s: %v", what, err)
			}
		}
		if greeting := greetingOfMariaDB(t); !strings.Contains(greeting, "MariaDB") {
			t.Fatalf("after the checks of %s, the server says %q", what, greeting)
		}
	}

	repeat("a process", server.Pid(), false)
	repeat("a container", server.Pid(), true)
	if logged, _ := os.ReadFile(log); strings.Count(string(logged), "checker") > allowedErrors {
		t.Errorf("the checks fill the log:\n%s", logged)
	}
	repeat("an instance of another node", 0, false)

	for range 2 * allowedErrors {
		if strings.Contains(greetingOfMariaDB(t), "is blocked") {
			return
		}
	}
	t.Error("the server does not even block plain connections, so this test proves nothing")
}

// repeatInNamespace runs the test again with a network and an /etc/hosts of its own.
func repeatInNamespace(t *testing.T) {
	for _, program := range []string{"mariadbd", "mariadb-install-db", "ip", "mount"} {
		tier.RequireProgram(t, program)
	}
	if spawn.Run(exec.Command("unshare", "-nm", "true")) != nil {
		t.Skip("needs the right to create namespaces")
	}

	hosts := filepath.Join(t.TempDir(), "hosts")
	if err := os.WriteFile(hosts, []byte("127.0.0.1 localhost\n"+mariaDBHost+" checker\n"), 0o644); err != nil {
		t.Fatal(err)
	}

	const script = `mount --bind "$0" /etc/hosts && ip link set lo up && ip addr add ` + mariaDBHost + `/32 dev lo && exec "$@"`
	cmd := exec.CommandContext(t.Context(), "unshare", "-nm", "sh", "-c", script, hosts, os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), inNamespace+"=1")
	if out, err := spawn.CombinedOutput(cmd); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}

func startMariaDB(t *testing.T) (_ *harness.Process, log string) {
	dir := t.TempDir()
	common := []string{"--no-defaults", "--user=root", "--datadir=" + dir + "/data", "--innodb-log-file-size=4M", "--innodb-buffer-pool-size=16M"}
	if out, err := exec.Command("mariadb-install-db", append(common, "--skip-test-db")...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.WriteFile(dir+"/init.sql", []byte("CREATE USER app@'%' IDENTIFIED BY 'password';\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	log = dir + "/log"
	cmd := exec.Command("mariadbd", append(common, "--socket="+dir+"/socket", "--init-file="+dir+"/init.sql", "--max-connect-errors=8")...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	server, err := harness.Start(cmd, log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Kill() })

	err = server.Await(t.Context(), 2*time.Minute, func() error {
		if logged, _ := os.ReadFile(log); !strings.Contains(string(logged), "ready for connections") {
			return os.ErrNotExist
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return server, log
}

// greetingOfMariaDB leaves one handshake unfinished.
func greetingOfMariaDB(t *testing.T) string {
	c, err := net.Dial("tcp", mariaDBAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()

	greeting := make([]byte, 512)
	n, _ := c.Read(greeting)

	// The server has counted the error once it closes the connection.
	_ = c.(*net.TCPConn).CloseWrite()
	for rest := make([]byte, 512); err == nil; {
		_, err = c.Read(rest)
	}
	return string(greeting[:n])
}

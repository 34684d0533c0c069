//go:build linux

package apps_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// curlRefused is curl's exit status for a connection that cannot be made.
const curlRefused = 7

// neighbor is another machine on the nodes' network: a network namespace without a default route. It
// has no name, so it ends with its process, and takes the cable and the addresses at both ends with it.
//
//	nodes (SUBNET.1 to .3) ──veth── neighbor (SUBNET.254)
type neighbor struct {
	c      *cluster
	pid    string
	subnet string // its first three bytes
}

// startNeighbor connects a neighbor through a subnet of the range for benchmarks (RFC 2544).
func startNeighbor(c *cluster) *neighbor {
	holder := exec.Command("sleep", "1200")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	err := holder.Start()
	if err != nil {
		c.t.Skipf("cannot create a network namespace: %v", err)
	}

	n := &neighbor{c: c, pid: strconv.Itoa(holder.Process.Pid), subnet: fmt.Sprintf("198.18.%d", rand.N(256))}
	device := "plprivate" + strconv.Itoa(os.Getpid()%1e6)
	c.t.Cleanup(func() {
		_ = exec.Command("ip", "link", "del", device).Run() // the kernel would do it later
		_ = holder.Process.Kill()
		_ = holder.Wait()
	})

	_, err = c.shell(fmt.Sprintf("ip link add %s type veth peer name eth0 netns %s", device, n.pid))
	if err != nil {
		c.t.Skipf("cannot connect a network namespace, which takes CAP_NET_ADMIN and veth devices: %v", err)
	}

	c.sh(fmt.Sprintf(`device=%s pid=%s subnet=%s
		for host in 1 2 3; do ip addr add $subnet.$host/24 dev $device; done
		ip link set $device up
		nsenter -t $pid -n ip addr add $subnet.254/24 dev eth0
		nsenter -t $pid -n ip link set eth0 up`, device, n.pid, n.subnet))
	return n
}

// addressOf returns the address at which the neighbor reaches a node, by its index.
func (n *neighbor) addressOf(node int) string { return fmt.Sprintf("%s.%d", n.subnet, node+1) }

// routeTo makes the neighbor send what is meant for an address to the nodes' machine.
func (n *neighbor) routeTo(address string) {
	n.c.sh(fmt.Sprintf("nsenter -t %s -n ip route add %s/32 via %s", n.pid, address, n.addressOf(0)))
}

// curl returns what curl prints at the neighbor, with the status of the response at its end, and curl's exit status.
func (n *neighbor) curl(args ...string) (string, int) {
	ctx, cancel := context.WithTimeout(n.c.ctx, patience)
	defer cancel()

	argv := []string{"-t", n.pid, "-n", "curl", "-q", "-sS", "--noproxy", "*", "--write-out", " status=%{http_code}"}
	out, err := exec.CommandContext(ctx, "nsenter", append(argv, args...)...).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return string(out), exit.ExitCode()
	}

	must(n.c.t, err)
	return string(out), 0
}

// engine is the test's part of the machine's Docker engine: an image and a network of one name.
type engine struct{ name string }

// prepareEngine imports an image of the machine's own programs, because no registry may be asked.
// It returns nil if there is no engine. The containers are removed after the nodes have been killed.
func prepareEngine(c *cluster, programs ...string) *engine {
	_, err := c.shell("docker version")
	if err != nil {
		c.t.Logf("no Docker engine responds: %v", err)
		return nil
	}

	e := &engine{name: fmt.Sprintf("paceline-private-%d", os.Getpid())}
	c.t.Cleanup(func() {
		for _, n := range c.nodes {
			_ = n.process.Kill() // or it might replace them
			c.removeContainersOf(n)
		}
		harness.RemoveImage(c.t, e.name)
		harness.RemoveNetworks(c.t, "name=^"+e.name+"$")
	})

	c.sh(fmt.Sprintf(`name=%s programs='%s'
		{ echo $programs; ldd $programs 2>/dev/null || true; } | grep -o '/[^ :]*' | sort -u | tar -chf - -T - | docker import - $name
		docker network create $name`, e.name, strings.Join(programs, " ")))
	return e
}

// removeContainersOf removes what a killed node has left in the engine, with its relays and their networks.
func (c *cluster) removeContainersOf(n *node) {
	filter, err := harness.OwnerFilter(c.dataDir(n))
	if err != nil { // it has never used the engine
		return
	}
	harness.RemoveContainers(c.t, filter)
}

// sh runs a script that must succeed, and returns its standard output.
func (c *cluster) sh(script string) string {
	c.t.Helper()
	out, err := c.shell(script)
	must(c.t, err)
	return out
}

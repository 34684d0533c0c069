//go:build linux

package apps_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/harness/nshost"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// imageCache keeps the unpacked packages of the images between runs.
const imageCache = "/var/cache/paceline-tests/images"

// scriptPatience bounds a script on a host, such as an apply that waits for several servers in turn.
const scriptPatience = 4 * patience

// hosts are the machines of [nshost.Hosts], for a test. Its own servers listen on their switch.
type hosts struct {
	*nshost.Hosts
	ctx      context.Context
	dir      string
	testdata string
	all      []*host
	images   []string // that all engines have
}

type host struct {
	*nshost.Host
	hosts    *hosts
	name, ip string
}

func startHosts(ctx context.Context, t *testing.T) *hosts {
	if err := nshost.Check(); err != nil {
		t.Skip(err)
	}
	for _, tool := range []string{"docker-compose", "apt-get"} {
		tier.RequireProgram(t, tool)
	}

	dir, err := os.MkdirTemp("/var/tmp", "paceline-compose-")
	must(t, err)
	testdata, err := filepath.Abs("testdata")
	must(t, err)
	h := &hosts{ctx: ctx, dir: dir, testdata: testdata}

	harness.NewClusterIn(t, dir).LogLines = 60 // it removes the files, or prints the logs
	binary, err := harness.Binary(dir)
	must(t, err)

	h.Hosts, err = nshost.Start(ctx, dir, binary, "NODE_FLAGS=--profile wan", "SSL_CERT_FILE="+filepath.Join(dir, "servers.pem"))
	must(t, err)
	t.Cleanup(func() { must(t, h.Close()) })
	for _, m := range h.All {
		h.all = append(h.all, &host{Host: m, hosts: h, name: m.Name, ip: m.IP})
	}
	return h
}

func (h *hosts) onSwitch(t *testing.T, script string) {
	t.Helper()
	must(t, h.OnSwitch(h.ctx, script))
}

// listen opens a port on the switch, which the hosts know as example.com.
func (h *hosts) listen(t *testing.T) (listener net.Listener) {
	must(t, h.InNetwork(func() (err error) {
		listener, err = net.Listen("tcp", "10.0.0.254:0")
		return err
	}))
	return listener
}

// workstation is the host on which the user types.
func (h *hosts) workstation() *host { return h.all[0] }

// needImages builds images of testdata/images on the workstation, as official/NAME, and copies them to the other hosts.
func (h *hosts) needImages(t *testing.T, names ...string) {
	t.Helper()
	names = slices.DeleteFunc(append([]string{"base"}, names...), func(name string) bool { return slices.Contains(h.images, name) })
	if len(names) == 0 {
		return
	}

	unpack := exec.CommandContext(h.ctx, filepath.Join(h.testdata, "images", "unpack.sh"), append([]string{imageCache}, names...)...)
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Skipf("cannot fetch Debian's packages: %v\n%s", err, out)
	}

	h.workstation().run(t, fmt.Sprintf(`for name in %s; do
			tar -c -C %s/images/$name . -C %s --transform "s/^$name.tar/root.tar/" $name.tar | docker build -q -t official/$name -
		done
		docker save -o images.tar official/%s`, strings.Join(names, " "), h.testdata, imageCache, strings.Join(names, " official/")))
	for _, m := range h.all[1:] {
		m.run(t, "docker load -q -i images.tar")
	}
	h.images = append(h.images, names...)
}

// try runs a script in the test's directory, and returns its standard output.
func (m *host) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(m.hosts.ctx, scriptPatience)
	defer cancel()
	return m.Run(ctx, script)
}

func (m *host) run(t *testing.T, script string) string {
	t.Helper()
	out, err := m.try(script)
	must(t, err)
	return out
}

//go:build linux

package apps_test

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/harness/nshost"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// provider rents out the machines of [nshost.Servers] to a test.
type provider struct {
	*nshost.Servers
	ctx         context.Context
	dir, binary string
}

type server struct {
	*nshost.Server
	ctx context.Context
}

func startProvider(t *testing.T) *provider {
	tier.Require(t, tier.Nightly)
	if err := nshost.CheckServers(); err != nil {
		t.Skip(err)
	}

	dir, err := os.MkdirTemp("/var/tmp", "paceline-servers-")
	must(t, err)
	p := &provider{ctx: interruptible(t), dir: dir}

	harness.NewClusterIn(t, dir).LogLines = 20 // it removes the files, or prints the journals
	p.binary, err = harness.Binary(dir)
	must(t, err)

	p.Servers, err = nshost.StartServers(p.ctx, dir)
	must(t, err)
	t.Cleanup(func() { must(t, p.Close()) })
	return p
}

// rent boots new servers.
func (p *provider) rent(t *testing.T, names ...string) (rented []*server) {
	t.Helper()
	for _, name := range names {
		m, err := p.Add(p.ctx, name)
		must(t, err)
		rented = append(rented, &server{Server: m, ctx: p.ctx})
	}
	return rented
}

// try runs a script at the server's console, and returns its standard output.
func (m *server) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(m.ctx, scriptPatience)
	defer cancel()
	return m.Run(ctx, script)
}

func (m *server) run(t *testing.T, format string, args ...any) string {
	t.Helper()
	out, err := m.try(fmt.Sprintf(format, args...))
	must(t, err)
	return out
}

// await repeats a script until it succeeds.
func (m *server) await(t *testing.T, format string, args ...any) {
	t.Helper()
	must(t, harness.Poll(m.ctx, 2*patience, time.Second, func() error {
		_, err := m.try(fmt.Sprintf(format, args...))
		return err
	}))
}

// onAll runs a script on all servers at once.
func onAll(t *testing.T, servers []*server, script string) {
	t.Helper()
	must(t, inParallel(servers, func(m *server) error {
		_, err := m.try(script)
		return err
	}))
}

// aptInstall is the start of a script that installs packages.
const aptInstall = "apt-get -qq update; DEBIAN_FRONTEND=noninteractive apt-get -qq install "

// stage runs a subtest on which the following ones build.
func stage(t *testing.T, name string, run func(*testing.T)) {
	if !t.Run(name, run) {
		t.FailNow()
	}
}

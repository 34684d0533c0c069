//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/harness/nshost"
)

// platform runs Compose projects for TestSameAsCompose: with docker-compose, or with Paceline.
type platform struct {
	*probeLog
	// workstation is the host on which the user types.
	workstation *nshost.Host
	// program is what the command "compose" of a step stands for.
	program string
	// dir has a directory for each project.
	dir string
}

// makeProbeImage writes the image "probe" to probe.tar. The probe is also its shell.
const makeProbeImage = `
	mkdir -p root/bin root/etc root/seeded/sub root/owned
	ln -s /probe root/bin/sh
	printf 'root:x:0:0::/root:\napp:x:1000:1001::/home/app:\n' >root/etc/passwd
	printf 'root:x:0:\napp:x:1001:\nstaff:x:50:app\n' >root/etc/group
	echo image | tee root/seeded/sub/file >root/owned/file
	chmod -R u=rwX,go=rX root
	chmod 750 root/owned
	chown -R 1000:1001 root/owned
	tar -C root -c . | docker import -c 'CMD ["/probe"]' -c 'ENV OF_IMAGE=image' -c 'LABEL probe=yes' - probe
	docker save -o probe.tar probe`

// startNodeScript takes the host's name and address.
const startNodeScript = `setsid paceline agent --name %s --bind %s --data-dir /var/lib/paceline --bootstrap-expect 2 --join 10.0.0.1:7702,10.0.0.2:7702 \
	--cluster-key-file "$PWD/key" --api-addr 127.0.0.1:7700 --open-api --profile wan --docker --trust-deployers >"$NODE_LOG" 2>&1 </dev/null &`

// startPlatforms makes two hosts a cluster, and leaves the third to docker-compose. The hosts have no way out, so a
// container may look up any name and publish any port.
func startPlatforms(t *testing.T) (compose, cluster *platform) {
	if err := nshost.Check(); err != nil {
		t.Skip(err)
	}
	needs(t, "docker-compose")

	dir, err := os.MkdirTemp("/var/tmp", "paceline-same-")
	must(t, err)
	harness.NewClusterIn(t, dir) // it removes the files, or prints the logs
	outputOf(t, "env", "CGO_ENABLED=0", "go", "build", "-o", filepath.Join(dir, "root", "probe"), "./testdata/probe")

	hosts, err := nshost.Start(t.Context(), dir, os.Getenv(binEnv), "COMPOSE_HTTP_TIMEOUT=300")
	must(t, err)
	t.Cleanup(func() { must(t, hosts.Close()) })
	run := func(m *nshost.Host, script string) {
		_, err := m.Run(t.Context(), script)
		must(t, err)
	}

	nodes, single := hosts.All[:2], hosts.All[2]
	run(single, makeProbeImage)
	run(single, "paceline keygen key")
	for _, m := range nodes {
		run(m, "docker load -i probe.tar")
		run(m, fmt.Sprintf(startNodeScript, m.Name, m.IP))
	}
	for _, m := range nodes {
		run(m, "curl -fs --retry 60 --retry-delay 1 --retry-all-errors http://127.0.0.1:7700/readyz")
	}

	compose = &platform{probeLog: followProbes(t, single), workstation: single, program: "docker-compose", dir: filepath.Join(dir, "compose")}
	cluster = &platform{probeLog: followProbes(t, nodes...), workstation: nodes[0], program: "paceline compose", dir: filepath.Join(dir, "cluster")}
	return compose, cluster
}

// run runs a line of bash in a project's directory. $ADDRESS is where published ports are.
func (p *platform) run(ctx context.Context, project, command string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()

	const script = `exec 2>&1; cd %s; ADDRESS=%s; compose() { %s "$@"; }; %s`
	return p.workstation.Run(ctx, fmt.Sprintf(script, filepath.Join(p.dir, project), p.workstation.IP, p.program, command))
}

// commandResult is what [platform.run] has returned.
type commandResult struct {
	output string
	err    error
}

func (r commandResult) String() string {
	if r.err != nil {
		return r.err.Error() // it has the output
	}
	return strings.TrimSpace(r.output)
}

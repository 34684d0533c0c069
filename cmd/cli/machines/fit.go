package machines

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/privatenet"
	"github.com/pacelinehq/paceline/fsm"
)

// The node's default ports that the checks and the settings name.
const (
	peerPort          = 7701
	gossipPort        = 7702
	firstInstancePort = 20000
)

// nodePorts are those on which a node with the default settings listens, besides 80 and 443.
var nodePorts = []string{"tcp/7700", "tcp/7701", "tcp/7702", "udp/7702", "tcp/7705", "tcp/7706", "tcp/7707", "tcp/7780"}

const (
	minFreeBytes = 2 << 30
	// maxClockSpread is the most by which two machines' clocks may differ. maxClockOffset is the same for a machine and this computer.
	maxClockSpread = 30 * time.Second
	maxClockOffset = 10 * time.Minute
	// systemdWithLimits is the first version with which the unit can limit instances.
	systemdWithLimits = 254
)

var nodePlatforms = []string{"linux/amd64", "linux/arm64", "linux/arm"}

// checkSystem refuses a machine on which the steps cannot run. The other facts of such a machine are incomplete.
func (m *machine) checkSystem() error {
	lacking := slices.DeleteFunc([]string{"ip", "ss", "flock", "gzip", "useradd"}, m.has)
	switch {
	case !slices.Contains(nodePlatforms, m.platform):
		return failure(fsm.Invalid, "%s is a %.40s machine, but a node needs Linux on amd64, arm64 or arm", m.target, m.platform)
	case m.systemd == 0:
		return failure(fsm.Invalid, "%s does not run systemd", m.target).WithHint("to start a node by hand, see: paceline docs install")
	case len(lacking) > 0:
		return failure(fsm.Invalid, "%s lacks %s", m.target, strings.Join(lacking, ", ")).WithHint("install the packages iproute2, util-linux, gzip and passwd there")
	}
	return nil
}

// checkFit refuses a machine that cannot run a new node with some settings.
func (m *machine) checkFit(s settings, hasTunnel bool) error {
	major, rest, _ := strings.Cut(m.kernel, ".")
	canIsolate := slices.Compare([]int{firstNumber(major), firstNumber(rest)}, []int{5, 19}) >= 0
	packages := m.missingPackages(s, hasTunnel)
	switch {
	case !canIsolate && !isTrue(s.get("allow-unconfined")):
		return failure(fsm.Invalid, "%s runs Linux %.40s, but a node needs 5.19 or later to isolate processes", m.target, m.kernel).
			WithHint("use Debian 12, Ubuntu 24.04 or later, or install a newer kernel")
	case m.freeBytes < minFreeBytes:
		return failure(fsm.Invalid, "%s has %d MiB free in /var/lib, but a node needs %d", m.target, m.freeBytes>>20, minFreeBytes>>20)
	case len(packages) > 0 && !m.has("apt-get"):
		return failure(fsm.Invalid, "%s lacks %s, and has no apt-get", m.target, strings.Join(packages, ", ")).WithHint("install them with its package manager")
	case m.hasData: // an interrupted run has started its node, which may hold the ports
		return nil
	}

	ports := slices.Clone(nodePorts)
	ports = append(ports, fmt.Sprint("tcp/", s.port("http-addr")), fmt.Sprint("tcp/", s.port("https-addr")))
	if hasTunnel && m.network == nil {
		ports = append(ports, fmt.Sprint("udp/", privatenet.DefaultWireGuardPort))
	}
	for _, port := range ports {
		if program, isTaken := m.listeners[port]; isTaken {
			return failure(fsm.Conflict, "%s: %.40q listens on port %s, which the node needs", m.target, program, port).
				WithHint("stop that program; to leave ports 80 and 443 to it, pass --set http-addr=off --set https-addr=off")
		}
	}
	return nil
}

// missingPackages returns the Debian packages that a new node needs, and the machine lacks.
func (f *facts) missingPackages(s settings, hasTunnel bool) (packages []string) {
	need := func(isMissing bool, names ...string) {
		if isMissing {
			packages = append(packages, names...)
		}
	}

	need(!f.has("ca-certificates"), "ca-certificates")
	need(!f.has("nft"), "nftables")
	need(!f.has("python3"), "python3")
	need(hasTunnel && (!f.has("wg") || !f.has("wg-quick")), "wireguard-tools")
	need(hasTunnel && !f.has("wireguard-module") && !f.has("wireguard-go"), "wireguard-go")
	need(isTrue(s.get("docker")) && !f.has("dockerd"), "docker.io", "apparmor") // without the latter, a kernel with AppArmor starts no container
	return packages
}

// checkClocks refuses machines whose clocks disagree, because certificates, leases and schedules depend on them.
func checkClocks(all []*machine) error {
	const hint = "synchronize the clocks, for example with: timedatectl set-ntp true"

	byOffset := func(a, b *machine) int { return cmp.Compare(a.clockOffset, b.clockOffset) }
	behind, ahead := slices.MinFunc(all, byOffset), slices.MaxFunc(all, byOffset)
	if spread := ahead.clockOffset - behind.clockOffset; spread > maxClockSpread {
		return failure(fsm.Invalid, "the clock of %s is %s ahead of that of %s", ahead.target, spread.Round(time.Second), behind.target).WithHint(hint)
	}
	if offset := ahead.clockOffset.Abs(); offset > maxClockOffset {
		return failure(fsm.Invalid, "the clocks of %s and of this computer differ by %s", ahead.target, offset.Round(time.Second)).WithHint(hint)
	}
	return nil
}

func isTrue(value string) bool {
	is, _ := strconv.ParseBool(value)
	return is
}

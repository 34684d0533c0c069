package privatenet

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/dirlock"
	"github.com/pacelinehq/paceline/internal/sys/spawn"
)

// System is the machine whose network is changed.
type System struct {
	// Root is the directory that has its files.
	Root string
	// Run runs a program with the given input, and returns its output.
	Run func(ctx context.Context, input string, argv ...string) (string, error)
	// LookPath returns the path of a program.
	LookPath func(name string) (string, error)
}

// Local returns this machine, if the process may change its network.
func Local() (*System, error) {
	s := &System{Root: "/", Run: runProgram, LookPath: exec.LookPath}
	if runtime.GOOS != "linux" || !s.exists("/run/systemd/system") {
		return nil, failure(fsm.Invalid, "paceline network needs Linux with systemd").
			WithHint("run it on each of the cluster's machines; without systemd, start the node with a private --instance-address, or with --allow-public-instances behind your own firewall")
	}
	if os.Geteuid() != 0 {
		return nil, failure(fsm.Forbidden, "paceline network must run as root").WithHint("run it with sudo")
	}
	return s, nil
}

func runProgram(ctx context.Context, input string, argv ...string) (string, error) {
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	cmd.Stdin = strings.NewReader(input)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr

	if err := spawn.Run(cmd); err != nil {
		return "", fmt.Errorf("%s failed (%w): %.1000s", strings.Join(argv, " "), err, strings.TrimSpace(stderr.String()))
	}
	return stdout.String(), nil
}

// runAll runs commands until one fails. Their words are separated by spaces.
func (s *System) runAll(ctx context.Context, commands ...string) error {
	for _, command := range commands {
		if _, err := s.output(ctx, command); err != nil {
			return err
		}
	}
	return nil
}

func (s *System) output(ctx context.Context, command string) (string, error) {
	return s.Run(ctx, "", strings.Fields(command)...)
}

func (s *System) hasTable(ctx context.Context) bool {
	return s.runAll(ctx, "nft list table inet paceline") == nil
}

func (s *System) hasDevice(ctx context.Context) bool {
	return s.runAll(ctx, "ip link show dev "+device) == nil
}

func (s *System) hasProgram(name string) bool {
	_, err := s.LookPath(name)
	return err == nil
}

// lock waits for other commands that change the network. It locks a directory that exists before the first one.
func (s *System) lock(ctx context.Context) (unlock func(), err error) {
	return dirlock.Lock(ctx, s.path("/etc/systemd/system"), func() {})
}

// checkPrograms refuses a machine that lacks a program which the network needs.
func (s *System) checkPrograms(ctx context.Context, n *Network) error {
	programs, packages := []string{"nft", "ip", "ss"}, "nftables iproute2"
	if n.HasWireGuard() {
		programs = append(programs, "wg", "wg-quick")
		packages += " wireguard-tools"
	}

	var missing []string
	for _, name := range programs {
		if !s.hasProgram(name) {
			missing = append(missing, name)
		}
	}
	if len(missing) > 0 {
		return failure(fsm.Unavailable, "this machine lacks %s", join(missing, ", ")).WithHint("on Debian or Ubuntu, run: sudo apt-get install %s", packages)
	}

	if n.HasWireGuard() && !s.supportsWireGuard(ctx) {
		return failure(fsm.Unavailable, "the kernel has no WireGuard").WithHint("on Debian or Ubuntu, run: sudo apt-get install wireguard-go")
	}
	return nil
}

func (s *System) supportsWireGuard(ctx context.Context) bool {
	return s.exists("/sys/module/wireguard") || s.hasProgram("wireguard-go") || s.runAll(ctx, "modprobe --dry-run wireguard") == nil
}

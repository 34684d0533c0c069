package privatenet

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// Undo removes all that [System.Setup] has made, also if the stored network is damaged. It reports whether there was
// anything. Unless forced, it refuses while the tunnel is in use.
func (s *System) Undo(ctx context.Context, force bool) (wasSetUp bool, err error) {
	unlock, err := s.lock(ctx)
	if err != nil {
		return false, err
	}
	defer unlock()

	if !s.isSetUp() {
		return false, nil
	}
	if !force {
		if err := s.checkTunnelUnused(ctx); err != nil {
			return true, err
		}
	}

	// While the node requires the firewall's unit, systemd would stop it too.
	if err := s.delete(nodeDropIn, nftablesDropIn); err != nil {
		return true, err
	}
	if err := s.runAll(ctx, "systemctl daemon-reload"); err != nil {
		return true, err
	}
	if err := s.deactivate(ctx); err != nil {
		return true, err
	}

	// The last two mark the machine as set up, so a second call finishes a failed one.
	if err := s.delete(firewallUnitFile, tunnelFile, keyFile, networkFile, firewallFile); err != nil {
		return true, err
	}
	for _, dropIn := range []string{nodeDropIn, nftablesDropIn} {
		_ = os.Remove(s.path(filepath.Dir(dropIn))) // fails if it has other drop-ins
	}
	return true, s.runAll(ctx, "systemctl daemon-reload")
}

// checkTunnelUnused refuses while an instance listens on the tunnel, or a node or an SSH session is connected through it.
func (s *System) checkTunnelUnused(ctx context.Context) error {
	v, err := s.survey(ctx)
	if err != nil {
		return err
	}

	k := slices.IndexFunc(v.links, func(l link) bool { return l.Name == device })
	if k < 0 {
		return nil
	}
	for _, address := range v.links[k].Addresses {
		for _, socket := range v.sockets {
			if socket.local.Addr() == address.Local && (socket.isListener() || socket.isConnected()) {
				return failure(fsm.Conflict, "%.20q still uses %s", socket.program, socket.local).
					WithHint("drain and stop this machine's node first, and connect at its public address; or pass --force")
			}
		}
	}
	return nil
}

// deactivate removes the units, the interface and the table, as far as they exist.
func (s *System) deactivate(ctx context.Context) error {
	if s.exists(tunnelFile) {
		if err := s.runAll(ctx, "systemctl disable --now "+tunnelUnit); err != nil {
			return err
		}
	}

	var commands []string
	if s.hasDevice(ctx) {
		commands = append(commands, "ip link delete dev "+device)
	}
	if s.exists(firewallUnitFile) {
		commands = append(commands, "systemctl disable --now "+firewallUnit)
	}
	if s.hasTable(ctx) {
		commands = append(commands, "nft delete table inet paceline")
	}
	return s.runAll(ctx, commands...)
}

package privatenet

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// The files of a machine.
const (
	networkFile  = "/etc/paceline/network.json"
	firewallFile = "/etc/paceline/firewall.nft"
	keyFile      = "/etc/wireguard/" + device + ".key"
	tunnelFile   = "/etc/wireguard/" + device + ".conf"

	firewallUnitFile = "/etc/systemd/system/" + firewallUnit
	nodeDropIn       = "/etc/systemd/system/paceline.service.d/network.conf"
	nftablesDropIn   = "/etc/systemd/system/nftables.service.d/paceline.conf"
)

// The modes of files that anybody may read, and of those with the private key.
const (
	publicMode fs.FileMode = 0o644
	secretMode fs.FileMode = 0o600
)

// Load returns the network of the machine whose files are below root, or nil if it has none.
func Load(root string) (*Network, error) {
	path := filepath.Join(root, networkFile)
	if _, err := os.Stat(path); err != nil {
		return nil, nil // also for a user who may not enter the directory, and so is not the machine's node
	}

	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	var n Network
	if err := json.Unmarshal(text, &n); err != nil || !n.isWellFormed() {
		return nil, failure(fsm.Invalid, "%s is damaged", networkFile).WithHint("run sudo paceline network undo, and set up this machine again")
	}
	return &n, nil
}

func (n *Network) isWellFormed() bool {
	if slices.ContainsFunc(n.Machines, func(m Machine) bool { return !m.isValid() }) || !n.lists(n.Address) {
		return false
	}
	if n.HasWireGuard() && (!isValidSubnet(n.Subnet) || n.own().PublicKey == "") {
		return false
	}
	return n.Node.InstanceUID > 0 && n.check() == nil
}

// file is one that setup writes.
type file struct {
	path, text string
	mode       fs.FileMode
}

func (s *System) path(name string) string { return filepath.Join(s.Root, name) }

func (s *System) exists(name string) bool {
	_, err := os.Lstat(s.path(name))
	return err == nil
}

// write replaces a file. The node must be able to read a public one, whatever the umask.
func (s *System) write(f file) error {
	path, dir := s.path(f.path), filepath.Dir(f.path)
	if !s.exists(dir) {
		mode := f.mode | (f.mode&0o444)>>2 // whoever may read may enter
		if err := durable.MkdirAll(s.path(dir), mode); err != nil {
			return err
		}
		if err := os.Chmod(s.path(dir), mode); err != nil {
			return err
		}
	}

	temp, err := durable.Create(path, f.mode)
	if err != nil {
		return err
	}
	defer temp.Discard()

	if _, err := temp.Write([]byte(f.text)); err != nil {
		return err
	}
	if err := temp.Chmod(f.mode); err != nil {
		return err
	}
	return temp.Commit(path)
}

// delete deletes those of the files that exist.
func (s *System) delete(names ...string) error {
	for _, name := range names {
		if err := os.Remove(s.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

package devdir

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
)

// apiFile has the address of the first node's API.
const apiFile = "api"

// Announce makes [Running] list the dev, with the address of its API.
func (d *Dir) Announce(api string) error {
	return os.WriteFile(filepath.Join(d.path, apiFile), []byte(api), 0o600) //archtest:ok it matters only while the process runs
}

// Running returns the API addresses of the user's devs that are running, sorted.
func Running() (addresses []string) {
	for _, path := range ownDirs() {
		if !isLocked(filepath.Join(path, markerFile)) {
			continue
		}

		text, _ := os.ReadFile(filepath.Join(path, apiFile)) //archtest:ok Announce has written it, unless the dev is starting or stopping
		if address, err := netip.ParseAddrPort(string(text)); err == nil {
			addresses = append(addresses, address.String())
		}
	}

	slices.Sort(addresses)
	return slices.Compact(addresses)
}

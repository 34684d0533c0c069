package devdir

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
)

// Announce makes [Running] list an API address until withdraw is called or the process ends. It holds a locked file in
// registry, a directory that all terminals of the user share; their temporary directories may differ.
func Announce(registry, api string) (withdraw func(), err error) {
	if err := os.MkdirAll(registry, 0o700); err != nil {
		return nil, err
	}

	for path := range announcements(registry) {
		if !isLocked(path) {
			_ = os.Remove(path) // its dev was killed
		}
	}

	f, err := os.CreateTemp(registry, prefix) //archtest:ok a lock
	if err != nil {
		return nil, err
	}
	if lock(f) { // first, so that no start finds it filled and free
		_, err = f.WriteString(api)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(f.Name()))
	}

	return func() {
		_ = f.Close()           // it only releases the lock
		_ = os.Remove(f.Name()) // without its lock, it means nothing
	}, nil
}

// Running returns the API addresses of the devs in a registry that are running, sorted.
func Running(registry string) (addresses []string) {
	for path, address := range announcements(registry) {
		if isLocked(path) {
			addresses = append(addresses, address)
		}
	}

	slices.Sort(addresses)
	return slices.Compact(addresses)
}

// announcements returns the addresses in a registry by the paths of their files.
func announcements(registry string) map[string]string {
	found := map[string]string{}
	entries, _ := os.ReadDir(registry) // it is missing if no dev has run
	for _, entry := range entries {
		path := filepath.Join(registry, entry.Name())
		if !isOwn(path, 0) {
			continue
		}

		text, _ := os.ReadFile(path) //archtest:ok Announce has written it, unless the dev is starting or stopping
		if address, err := netip.ParseAddrPort(string(text)); err == nil {
			found[path] = address.String()
		}
	}
	return found
}

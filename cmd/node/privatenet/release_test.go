package privatenet_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/privatenet"
)

// TestNetworksOfReleases reads the files that testdata/releases/record.sh has had a release write. The node must get
// the address that the release printed, and a setup without arguments must keep the settings, the key and the tunnel.
func TestNetworksOfReleases(t *testing.T) {
	for name, c := range map[string]struct{ address, private string }{
		"0.9.0-wireguard": {"203.0.113.1", "10.99.16.110"},
		"0.9.0-private":   {"10.0.0.1", "10.0.0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, c.address)
			must(t, os.CopyFS(m.Root, os.DirFS(filepath.Join("testdata", "releases", name))))
			recorded := m.files()

			if n := m.network(); n == nil || !n.IsReady || n.PrivateAddress().String() != c.private {
				t.Fatalf("the network is %+v, want it ready at %s", n, c.private)
			}

			status, err := m.Setup(t.Context(), privatenet.Request{})
			must(t, err)
			if want := []int{80, 443, 7700, 7707, 7743, 7780, 7781, 8443, 22222}; !containsAll(status.OpenPorts, want) {
				t.Errorf("the open ports are %v, want %v among them", status.OpenPorts, want)
			}
			for _, file := range []string{networkFile, keyFile, tunnelFile} {
				if got := m.files()[file]; got != recorded[file] {
					t.Errorf("%s has become:\n%s\nIt was:\n%s", file, got, recorded[file])
				}
			}
		})
	}
}

func containsAll(list, wanted []int) bool {
	return !slices.ContainsFunc(wanted, func(port int) bool { return !slices.Contains(list, port) })
}

package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// removalLimit bounds the wait for the Docker engine to finish a removal.
const removalLimit = 2 * time.Minute

// OwnerFilter returns the Docker filter for the containers and networks of the node with this data directory.
// It fails if the node has never used the engine.
func OwnerFilter(dataDir string) (string, error) {
	owner, err := os.ReadFile(filepath.Join(dataDir, "containers", ".owner"))
	return "label=paceline.owner=" + string(owner), err
}

// RemoveContainers removes the containers, and then the networks, that match a Docker filter such as [OwnerFilter]'s.
func RemoveContainers(tb testing.TB, filter string) {
	tb.Helper()
	removeListed(tb, "container", "--all", "--filter", filter)
	RemoveNetworks(tb, filter)
}

// RemoveNetworks removes the Docker networks that match a filter.
func RemoveNetworks(tb testing.TB, filter string) {
	tb.Helper()
	removeListed(tb, "network", "--filter", filter)
}

// RemoveImage removes an image, by its name or ID, with its containers and with the tags that nodes have added.
func RemoveImage(tb testing.TB, name string) {
	tb.Helper()
	removeListed(tb, "container", "--all", "--filter", "ancestor="+name)

	id, err := exec.Command("docker", "image", "inspect", "--format", "{{.Id}}", name).Output()
	if err != nil { // it has never been loaded
		return
	}
	out, err := exec.Command("docker", "image", "rm", "--force", strings.TrimSpace(string(id))).CombinedOutput()
	if err != nil {
		tb.Errorf("cannot remove the image %s: %v: %s", name, err, out)
	}
}

// removeListed removes what "docker KIND ls" lists, until the list is empty. One attempt is not enough: the engine
// goes on with the requests of a killed node, and refuses to remove a container that it is already removing.
func removeListed(tb testing.TB, kind string, selection ...string) {
	tb.Helper()

	// The test's own context has ended before its cleanups run.
	err := Poll(context.Background(), removalLimit, 100*time.Millisecond, func() error {
		listed, err := exec.Command("docker", append([]string{kind, "ls", "--quiet"}, selection...)...).Output()
		ids := strings.Fields(string(listed))
		if err != nil || len(ids) == 0 {
			return err
		}

		remove := []string{kind, "rm"}
		if kind == "container" {
			remove = append(remove, "--force", "--volumes")
		}
		out, _ := exec.Command("docker", append(remove, ids...)...).CombinedOutput() // the next list shows the result
		return fmt.Errorf("%v were left: %s", ids, out)
	})
	if err != nil {
		tb.Errorf("cannot remove each %s of %q: %v", kind, selection, err)
	}
}

//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// countingProject has a server on a port that nothing declares, and a client on every node. The server responds only
// after the end of its input, with the number of bytes.
const countingProject = `
name: shop
services:
  api:
    image: IMAGE
    restart: always
    command:
      - perl
      - -e
      - |
        socket(L, 2, 1, 0); bind(L, pack("Sna4x8", 2, 8123, "")) or die; listen(L, 8); undef $$/;
        while (accept(C, L)) { print C "got ", length(<C>); close(C) }
    x-paceline: {group: {update: {bake: 100ms}}}
  client:
    image: IMAGE
    restart: always
    command: [perl, -e, sleep]
    deploy: {mode: global}
    x-paceline: {group: {update: {bake: 100ms}}}
`

// countingClient sends 100,000 bytes to port 8123 of a host, closes its direction, and prints the response.
const countingClient = `$host = gethostbyname($ARGV[0]) or die "no such name";
	socket(S, 2, 1, 0); connect(S, pack("Sna4x8", 2, 8123, $host)) or die $!;
	select(S); $| = 1; print "x" x 100000; shutdown(S, 1); print STDOUT <S>`

// wantCount runs countingClient in both instances of a group.
func (f *fleet) wantCount(group, host, want string) {
	f.t.Helper()
	ids := f.ids(group)
	if len(ids) != 2 {
		f.t.Fatalf("the instances of %s are %v, want one on each node", group, ids)
	}

	for _, id := range ids {
		eventually(f.t, settleDeadline, group+" connects to "+host, func() error {
			out, _ := paceline(f.t.Context(), "--endpoint", f.nodes[0].api(), "exec", id, "--", "perl", "-e", countingClient, host)
			if !strings.Contains(out, want) {
				return fmt.Errorf("got %q, want %q", out, want)
			}
			return nil
		})
	}
}

// TestUndeclaredPorts reaches a port that a Compose file does not declare, from the server's node and from another one.
func TestUndeclaredPorts(t *testing.T) {
	inCI(t)
	t.Parallel()
	image, clearUpAfter := imageWith(t, "perl")
	f := running(t, 2, "--docker", "--docker-allow-image", image)
	for _, n := range f.nodes {
		clearUpAfter(n)
	}
	f.reachesNewestLevel()

	file := filepath.Join(t.TempDir(), "compose.yaml")
	must(t, os.WriteFile(file, []byte(strings.ReplaceAll(countingProject, "IMAGE", image)), 0o600))
	f.cli("apply", "-f", file, "--wait")
	f.wantCount("shop-client", "api", "got 100000")

	published := outputOf(t, "docker", "ps", "-f", "label=paceline.instance="+f.ids("shop-api")[0], "--format", "{{.Ports}}")
	if !strings.Contains(published, "->6379/tcp") || strings.Contains(published, "8123") {
		t.Errorf("the engine publishes %q, want only the image's port", published)
	}

	// An internal service can be linked from outside the project. Only such a link closes the port.
	f.cli("group", "update", "shop-api", "--internal=tcp")
	f.wantCount("shop-client", "shop-api-1", "got 100000")

	f.cli("deploy", "outsider", "--image", image, "--link", "shop-api", "--every-node", "--check", "none", "--bake", "100ms",
		"--command", "perl", "--arg", "-e", "--arg", "sleep")
	f.wantCount("outsider", "shop-api", "Connection refused")
}

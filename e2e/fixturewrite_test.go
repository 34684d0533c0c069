//go:build linux

package e2e_test

import (
	"encoding/binary"
	"encoding/json"
	"flag"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/release"
)

var fixtureFlag = flag.String("fixture", "", "the release for which TestWriteFixture writes testdata/releases/NAME.tar.gz")

// fixtureDir is where a fixture is written. Its path is in the data.
const fixtureDir = "/tmp/paceline-fixture"

func fixtureArchive(r release.Release) string {
	return filepath.Join("testdata", "releases", r.Name()+".tar.gz")
}

// TestWriteFixture has a release's binary write what TestReleaseData opens: a node's data directory,
// a backup, exports, keys and tokens, and the first bytes that it sends to another node.
// "make release-data RELEASE=NAME" runs it once, after the release has been added to releases.txt.
func TestWriteFixture(t *testing.T) {
	if *fixtureFlag == "" {
		t.Skip(`runs by "make release-data"`)
	}
	from, err := release.Find(*fixtureFlag)
	must(t, err)
	if os.Geteuid() == 0 {
		t.Fatal("run this as an ordinary user: a node of root stores the paths of this machine's cgroups")
	}

	must(t, os.Mkdir(fixtureDir, 0o755))
	f := &releaseFleet{fleet: newFleetOn(t, harness.NewClusterIn(t, fixtureDir), 1), from: from}
	n := f.nodes[0]
	f.layOut()

	bin, err := from.Binary(t.Context())
	must(t, err)
	program, err := os.ReadFile(bin)
	must(t, err)
	f.writeFile("paceline", string(program)) // the records of instances name the binary
	f.startOld(f.path("paceline"))

	inv, err := json.MarshalIndent(f.fill(true), "", " ")
	must(t, err)
	f.writeFile("inventory.json", string(inv))
	if f.secured() {
		f.writeFile("admin.json", f.readFile("n1/admin.json"))
		f.writeFile("gossip.packet", string(f.capturePacket()))
	}
	f.writeFile("hello.bin", string(f.captureHello()))
	n.term()

	archive, err := filepath.Abs(fixtureArchive(from))
	must(t, err)
	out, err := exec.CommandContext(t.Context(), "tar", "-C", f.dir, "--owner=0", "--group=0", "--numeric-owner", "--sparse", "--sort=name",
		"--exclude=./paceline", "--exclude=./n1.log", "--exclude=./site", "--exclude=./n1/instances/*/secrets", "-czf", archive, ".").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// deadPeer returns the second of two nodes of the release, after it has been killed: the first
// goes on sending to its addresses.
func (f *releaseFleet) deadPeer(flags ...string) *node {
	pair := &releaseFleet{fleet: newFleet(f.t, 2, flags...)}
	pair.layOut()
	pair.startOld(f.old)
	pair.nodes[1].kill()
	return pair.nodes[1]
}

// capturePacket returns a gossip packet that is sealed with the fleet's key.
func (f *releaseFleet) capturePacket() []byte {
	socket, err := net.ListenPacket("udp", f.deadPeer("--cluster-key-file", f.path("cluster.key")).gossip())
	must(f.t, err)
	defer socket.Close() //nolint:errcheck // only read
	must(f.t, socket.SetDeadline(time.Now().Add(settleDeadline)))

	packet := make([]byte, 64<<10)
	size, _, err := socket.ReadFrom(packet)
	must(f.t, err)
	return packet[:size]
}

// captureHello returns the handshake with which a node without a key opens a stream to n2.
func (f *releaseFleet) captureHello() []byte {
	listener, err := net.Listen("tcp", f.deadPeer("--insecure").peer())
	must(f.t, err)
	defer listener.Close() //nolint:errcheck // only read
	must(f.t, listener.(*net.TCPListener).SetDeadline(time.Now().Add(settleDeadline)))

	conn, err := listener.Accept()
	must(f.t, err)
	defer conn.Close() //nolint:errcheck // only read
	return readFrame(f.t, conn, len("PL")+4)
}

// readFrame reads a head that ends with a length, and as many bytes as that says.
func readFrame(t testing.TB, conn net.Conn, headBytes int) []byte {
	t.Helper()
	must(t, conn.SetDeadline(time.Now().Add(settleDeadline)))
	head := make([]byte, headBytes)
	_, err := io.ReadFull(conn, head)
	must(t, err)

	body := make([]byte, binary.BigEndian.Uint16(head[headBytes-2:]))
	_, err = io.ReadFull(conn, body)
	must(t, err)
	return append(head, body...)
}

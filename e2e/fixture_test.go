//go:build linux

package e2e_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/release"
)

// withEachFixture runs a test on a copy of what each release has written (see TestWriteFixture).
// The fleet has one node, which is not started. The keys and tokens in the data protect nothing.
func withEachFixture(t *testing.T, test func(t *testing.T, f *releaseFleet, inv *inventory)) {
	t.Parallel()
	inCI(t)
	for _, from := range release.List() {
		t.Run(from.Name(), func(t *testing.T) {
			t.Parallel()
			f := newReleaseFleet(t, from, 1)
			out, err := exec.CommandContext(t.Context(), "tar", "-C", f.dir, "--no-same-owner", "-xzf", fixtureArchive(from)).CombinedOutput()
			if err != nil {
				t.Fatalf(`%v: %s; for a new release, run "make release-data RELEASE=%s"`, err, out, from.Name())
			}

			var inv inventory
			must(t, json.Unmarshal([]byte(f.readFile("inventory.json")), &inv))
			test(t, f, &inv)
		})
	}
}

// TestReleaseData starts a node on the data directory of each release, and compares what it returns
// with what the release returned. What expires is read by TestReleaseFormats.
func TestReleaseData(t *testing.T) {
	withEachFixture(t, func(t *testing.T, f *releaseFleet, inv *inventory) {
		n := f.nodes[0]
		if k := slices.Index(n.argv, "--cluster-key-file"); k >= 0 {
			n.argv = slices.Delete(n.argv, k, k+2) // it must find its keys in its directory
		}
		instance, ended := f.reviveInstance("pinned")
		f.chownVolumes()

		n.start()
		f.whole()
		f.reachesNewestLevel()
		f.keyspacesSettled()
		f.compare(inv, onDisk)
		f.stillHonours(inv)

		if ids := f.ids("pinned"); !slices.Equal(ids, []string{instance}) {
			t.Errorf("the instances are %v, want %s adopted", ids, instance)
		}
		f.mustRun(present(), "instance stop "+instance)
		eventually(t, settleDeadline, "the end of the adopted process", func() error {
			select {
			case <-ended:
				return nil
			default:
				return errors.New("it runs")
			}
		})

		if f.secured() {
			f.launchesWithSecret()
			f.readsExports()
			f.readsCredentials(inv)
		}
		if f.hasIndexes() {
			f.importsIndexes(inv.Indexes)
		}
	})
}

// TestReleaseBackup restores each release's backup into a new cluster, with its recovery key.
func TestReleaseBackup(t *testing.T) {
	withEachFixture(t, func(t *testing.T, f *releaseFleet, inv *inventory) { restoreIntoNewCluster(t, f, inv) })
}

// reviveInstance starts a process, and changes the three values by which the record of a group's
// instance identifies one. Only a driver that can read the record adopts it.
func (f *releaseFleet) reviveInstance(group string) (id string, ended chan struct{}) {
	t := f.t
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sleep", "100000")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	must(t, cmd.Start())
	ended = make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(ended)
	}()
	t.Cleanup(func() { <-ended })

	const startTimeField = 21
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", cmd.Process.Pid))
	must(t, err)
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	must(t, err)
	namespace, err := os.Readlink("/proc/self/ns/pid")
	must(t, err)
	identity := fmt.Sprintf(`"pid":%d,"start":%s,"boot":"%s %s"`,
		cmd.Process.Pid, strings.Fields(string(stat))[startTimeField], bytes.TrimSpace(boot), namespace)

	for _, r := range f.nodes[0].records() {
		file := filepath.Join("n1", "instances", r.ID, "state.json")
		if text := f.readFile(file); strings.Contains(text, `"group":"`+group+`"`) {
			f.writeFile(file, regexp.MustCompile(`"pid":\d+,"start":\d+,"boot":"[^"]*"`).ReplaceAllLiteralString(text, identity))
			return r.ID, ended
		}
	}
	t.Fatalf("no instance of %s has a record", group)
	return "", nil
}

// readsExports gives the files that the release has exported to the binary under test.
func (f *releaseFleet) readsExports() {
	f.t.Helper()
	f.mustRun(present(), "plan -f exported") // exits with 10 if anything would change
	f.mustRun(present(), "decision replay -f decisions.jsonl")

	f.mustRun(present(), "keyspace create copy --shards 16")
	f.settled("copy", 1)
	f.mustInvoke(invocation{bin: present(), line: "kv import copy", input: f.readFile("orders.jsonl")})
	list, err := f.any().ListKeys(f.t.Context(), "copy", "")
	must(f.t, err)
	if want := storedKeys + 1; len(list.Items) != want { // one was deleted, two were added
		f.t.Errorf("%d keys were imported, want %d", len(list.Items), want)
	}

	for key, want := range map[string]string{"key-0": "orders 0", "key-1": "changed", "bytes": "\x00\xff\xfe", "lock": "anna"} {
		value, info, err := f.any().GetKey(f.t.Context(), "copy", key)
		if err != nil || string(value) != want || info.ExpiresAt.IsZero() == (key == "lock") {
			f.t.Errorf("%s is %q until %v, want %q: %v", key, value, info.ExpiresAt, want, err)
		}
	}
}

// readsCredentials reads admin.json, and uses login.json with the node's present address.
func (f *releaseFleet) readsCredentials(inv *inventory) {
	f.t.Helper()
	own, err := client.ReadCredentials(f.path("admin.json"))
	if err != nil || len(own.Endpoints) != 1 || own.Token == "" {
		f.t.Fatalf("admin.json has %+v: %v", own, err)
	}

	const login = "config/paceline/login.json"
	f.writeFile(login, strings.ReplaceAll(f.readFile(login), own.Endpoints[0], "http://"+f.nodes[0].api()))
	if !strings.Contains(f.readFile(login), f.nodes[0].api()) || !strings.Contains(f.readFile(login), inv.Tokens["ci"]) {
		f.t.Fatalf("%s is %s", login, f.readFile(login))
	}
	out := f.mustInvoke(invocation{bin: present(), line: "api GET /v1/whoami", env: []string{"XDG_CONFIG_HOME=" + f.path("config"), "PACELINE_ENDPOINTS="}})
	if !strings.Contains(out, `"ci"`) {
		f.t.Errorf("logged in as %s, want ci", out)
	}
	if f.hasIndexes() {
		f.readsNamedLogin(own.Endpoints[0])
	}
}

// TestReleaseHello opens a stream to a node with the bytes that each release sent.
func TestReleaseHello(t *testing.T) {
	withEachFixture(t, func(t *testing.T, f *releaseFleet, _ *inventory) {
		n := newFleet(t, 2, "--insecure").nodes[1] // alone it founds no cluster, so no hello is of another one
		n.start()

		var conn net.Conn
		eventually(t, settleDeadline, "a port for peers", func() (err error) {
			conn, err = net.Dial("tcp", n.peer())
			return err
		})
		defer conn.Close() //nolint:errcheck // the response is read

		_, err := conn.Write([]byte(f.readFile("hello.bin")))
		must(t, err)
		if response := readFrame(t, conn, 3); response[0] != 0 || !bytes.Contains(response, []byte(`"f":"n2"`)) {
			t.Errorf("the response is %q", response)
		}
	})
}

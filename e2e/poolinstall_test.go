//go:build linux

package e2e_test

import (
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/scaling/pool/provider/local"
)

// packScript makes the archive and the checksums as tools/dist.sh does, of the binary $1 in the directory $2.
const packScript = `name=paceline_$("$1" version | cut -d' ' -f2)_linux_$(go env GOARCH)
mkdir -p "$2/$name"
cp "$1" "$2/$name/paceline"
cp -R ../deploy/systemd "$2/$name/"
cd "$2"
tar -czf "$name.tar.gz" "$name"
sha256sum "$name.tar.gz" >SHA256SUMS`

// TestPoolCloudInit does on an empty machine what cloud-init does with the document: it writes the files and runs the command.
func TestPoolCloudInit(t *testing.T) {
	t.Parallel()
	full(t)
	needs(t, "nsenter", "curl", "useradd")

	f := newFleet(t, 2, "--open-api=container")
	w := wire(t, f)
	m := boot(t, f.nodes[1])
	f.nodes, f.expect = f.nodes[:1], 1

	dist := filepath.Join(f.dir, "dist")
	if out, err := exec.Command("sh", "-ec", packScript, "sh", os.Getenv(binEnv), dist).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	l, err := net.Listen("tcp", w.subnet+".254:0")
	must(t, err)
	server := &http.Server{Handler: http.FileServer(http.Dir(dist))}
	go server.Serve(l)   //nolint:errcheck // it is closed
	defer server.Close() //nolint:errcheck // nothing to lose

	f.flags = append(f.flags, "--pool-download-url", "http://"+l.Addr().String())
	p := startPooled(t, f, local.Bridge{})
	p.replace("create", "cat >user-data; touch created")
	p.putPool(1)
	p.awaitFile("created")

	text, err := os.ReadFile(filepath.Join(f.dir, "user-data"))
	must(t, err)
	var document struct {
		Files  []struct{ Path, Permissions, Content string } `yaml:"write_files"`
		Runcmd [][]string
	}
	must(t, yaml.Unmarshal(text, &document))

	for _, file := range document.Files {
		content := base64.StdEncoding.EncodeToString([]byte(file.Content))
		_, err := m.run(fmt.Sprintf("echo %s | base64 -d | install -D -m %s /dev/stdin %s", content, file.Permissions, file.Path))
		must(t, err)
	}
	install := "'" + strings.Join(document.Runcmd[0], "' '") + "'"

	sums := filepath.Join(dist, "SHA256SUMS")
	right, err := os.ReadFile(sums)
	must(t, err)
	must(t, os.WriteFile(sums, append([]byte(strings.Repeat("0", 64)), right[64:]...), 0o644))
	if out, err := m.run(install); err == nil || !strings.Contains(out, "does not match SHA256SUMS") {
		t.Fatalf("with a wrong checksum: %v: %s", err, out)
	}

	must(t, os.WriteFile(sums, right, 0o644))
	_, err = m.run(install)
	must(t, err)
	p.awaitPool(settleDeadline, "the machine to join", func(pool *client.Pool) bool { return pool.Counts.Nodes == 1 && pool.Status.Mismatch == "" })

	p.demand(1)
	eventually(t, settleDeadline, "an instance on the machine", func() error {
		st, err := p.c.GroupStatus(t.Context(), "web")
		if err == nil && st.Healthy != 1 {
			err = fmt.Errorf("the group is %+v", st)
		}
		return err
	})
}

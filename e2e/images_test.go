//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// databaseImage is like that of a database: it has a user of its own, a closed directory with a first file, and a check.
// The label comes first, so that no test builds on a cached step that another one removes.
const databaseImage = `FROM scratch
LABEL %s=1
COPY root /
COPY --chown=4700:4701 data /data
USER app
HEALTHCHECK --interval=2s --timeout=30s --retries=20 CMD cat /data/seed
CMD ["/bin/sh", "-c", "cat /etc/hostname >>/data/starts; exec /bin/sleep 3600"]
`

// writeBuildContext copies a few of this machine's programs with their libraries.
func writeBuildContext(f *fleet, dir string) {
	t := f.t.(*testing.T)
	outputOf(t, "sh", "-ec", `mkdir -p "$0/root/bin" "$0/root/etc" "$0/data"; cd "$0"
		for program in sh cat sleep; do
			cp -L /bin/$program root/bin
			cp -L --parents $(ldd /bin/$program | grep -o '/[^ ]*') root
		done
		printf 'root:x:0:0::/:/bin/sh\napp:x:4700:4701::/:/bin/sh\n' >root/etc/passwd
		chmod -R a+rX root
		mkdir -m 700 data/base; echo rows >data/base/table; echo first >data/seed; chmod 4755 data/seed`, dir)
	must(t, os.WriteFile(filepath.Join(dir, "Dockerfile"), fmt.Appendf(nil, databaseImage, filepath.Base(f.dir)), 0o644))
}

// unprivilegedDockerFleet runs each node as a user of its own, who is in the group of the engine's socket.
func unprivilegedDockerFleet(t *testing.T, count int, flags ...string) *fleet {
	needs(t, "docker", "setpriv", "ldd")
	needsEngine(t)
	socket, err := os.Stat("/var/run/docker.sock")
	if err != nil {
		t.Skipf("needs a Docker engine at its usual socket: %v", err)
	}

	f := newFleet(t, count, append(flags, "--docker")...)
	binary := filepath.Join(f.dir, "paceline")
	outputOf(t, "install", "-m", "755", os.Getenv(binEnv), binary)
	outputOf(t, binary, "keygen", filepath.Join(f.dir, "key"))
	for k, n := range f.nodes {
		id := 4711 + k
		must(t, os.Mkdir(n.dir, 0o700))
		must(t, os.Chown(n.dir, id, id))
		key := filepath.Join(n.dir, "shared.key")
		outputOf(t, "install", "-m", "600", "-o", strconv.Itoa(id), filepath.Join(f.dir, "key"), key)

		n.binary, n.flags = binary, []string{"--cluster-key-file", key}
		n.under = strings.Fields(fmt.Sprintf("setpriv --reuid %d --regid %[1]d --groups %d env HOME=%s", id, socket.Sys().(*syscall.Stat_t).Gid, n.dir))
	}

	t.Cleanup(func() {
		f.shutDown()
		for _, n := range f.nodes {
			owner, _ := os.ReadFile(filepath.Join(n.dir, "containers", ".owner"))
			outputOf(t, "sh", "-c", `docker ps -aq -f label=paceline.owner=$0 | xargs -r docker rm -fv; true`, string(owner))
			outputOf(t, "sh", "-c", `rm -rf /dev/shm/paceline-helper-$(printf %s "$0" | sha256sum | cut -c-16).*`, filepath.Join(n.dir, "volumes"))
		}
		outputOf(t, "sh", "-c", `docker images -q -f label=$0 | xargs -r docker rmi -f; true`, filepath.Base(f.dir))
	})
	usesNodeImage.Store(true)
	f.startAll()
	f.whole()
	return f
}

// usesNodeImage is set once a node may have made an image of the binary under test.
var usesNodeImage atomic.Bool

// removeNodeImage must run after all tests: their nodes share that image, and one may be about to start a helper from it.
func removeNodeImage() {
	if usesNodeImage.Load() {
		_ = exec.Command("sh", "-c", `docker rmi paceline-node:$(sha256sum <"$0" | cut -d' ' -f1)`, os.Getenv(binEnv)).Run() // there may be none
	}
}

// TestAnImageKeepsItsUserAndItsVolume builds an image, and has nodes that are not root fill, measure, move, save,
// restore and delete a volume that they cannot read.
func TestAnImageKeepsItsUserAndItsVolume(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := unprivilegedDockerFleet(t, 2, "--trust-deployers")
	d := newDrill(f)
	writeBuildContext(f, filepath.Join(d.dir, "app"))
	d.run(f, nil, 0, "cluster recovery-key recovery.key")
	d.run(f, nil, 0, "deploy db app --build --volume data:/data --backup-max-pause 1m --bake 100ms --watch 0s --stop-signal KILL")

	user := f.volumeUser("")
	dir := f.volumeDirectory(user.Node)
	wantFile(t, dir, "base/table", "4700:4701 -rw-r--r-- rows\n")
	wantFile(t, dir, "seed", "4700:4701 -rwxr-xr-x first\n")
	must(t, os.Chmod(dir, 0o700)) // as PostgreSQL does

	eventually(t, settleDeadline, "the size of the volume", func() error {
		volumes, err := f.any().ListVolumes(t.Context())
		if err != nil || len(volumes.Items) != 1 || volumes.Items[0].Bytes == nil || *volumes.Items[0].Bytes == 0 {
			return fmt.Errorf("%+v, %v", volumes, err)
		}
		return nil
	})

	other := f.nodes[slices.IndexFunc(f.nodes, func(n *node) bool { return n.name != user.Node })]
	d.run(f, nil, 0, "volume move db/data "+other.name)
	user = f.volumeUser(user.ID)
	dir = f.volumeDirectory(other.name)
	wantFile(t, dir, "base/table", "4700:4701 -rw-r--r-- rows\n")
	wantFile(t, dir, "starts", "4700:4701 -rw-r--r-- db\ndb\n")

	must(t, os.Remove(filepath.Join(dir, "base", "table")))
	d.run(f, nil, 0, "backup save backup", "paused")
	must(t, os.WriteFile(filepath.Join(dir, "seed"), []byte("damaged"), 0))
	d.run(f, nil, 0, "backup restore backup --recovery-key-file recovery.key --only volume/db --again --yes", "has the backup's data")

	dir = f.volumeDirectory(f.volumeUser(user.ID).Node)
	wantFile(t, dir, "seed", "4700:4701 -rwxr-xr-x first\n")
	if _, err := os.Stat(filepath.Join(dir, "base", "table")); err == nil {
		t.Error("the restored volume was filled from the image again")
	}

	d.run(f, nil, 0, "group delete db --wait")
	d.run(f, nil, 0, "volume delete db/data --yes")
	eventually(t, settleDeadline, "the end of the directory", func() error {
		if _, err := os.Stat(dir); err == nil {
			return fmt.Errorf("%s is there", dir)
		}
		return nil
	})
}

// TestAnImageWithTheEnvFileIsRefused follows the refusal's hint with a real build.
func TestAnImageWithTheEnvFileIsRefused(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := unprivilegedDockerFleet(t, 1, "--trust-deployers")
	d := newDrill(f)
	write := func(name, text string) { must(t, os.WriteFile(filepath.Join(d.dir, "app", name), []byte(text), 0o600)) }

	must(t, os.Mkdir(filepath.Join(d.dir, "app"), 0o700))
	write("Dockerfile", "FROM scratch\nCOPY . /app\nCMD [\"/app/start\"]\n")
	write(".env", "STRIPE_KEY=sk_live_1\n")
	d.run(f, nil, 2, "deploy web app --build", "add the line .env to app/.dockerignore")

	write(".dockerignore", ".env\n")
	d.run(f, nil, 0, "deploy web app --build --dry-run")
}

// TestAStrictNodeSaysWhatItDoesNotAllow deploys an image that needs root, and one that no node may run.
func TestAStrictNodeSaysWhatItDoesNotAllow(t *testing.T) {
	t.Parallel()
	full(t)
	f := unprivilegedDockerFleet(t, 1, "--allow-artifacts")
	d := newDrill(f)
	writeBuildContext(f, filepath.Join(d.dir, "app"))
	outputOf(t, "sed", "-i", "/^USER/d", filepath.Join(d.dir, "app", "Dockerfile"))

	// Without root it cannot write to its own directory, unless that is a volume which was filled for it.
	d.run(f, nil, 0, "deploy db app --build --volume data:/data --bake 100ms --watch 0s --stop-signal KILL")
	wantFile(t, f.volumeDirectory("n1"), "base/table", "4711:4711 -rw-r--r-- rows\n")
	d.run(f, nil, 0, "deploy db --image-defaults=false --bake 100ms", "HEALTHCHECK is ignored")

	d.run(f, nil, 0, "deploy web app --build --entrypoint /bin/cat --entrypoint /data/base/table --detach")
	eventually(t, settleDeadline, "the cause of the failure", func() error {
		if out := f.cli("group", "status", "web"); !strings.Contains(out, "instead of root") {
			return errors.New(out)
		}
		return nil
	})

	d.run(f, nil, 0, "deploy db --user root --dry-run", "no node may launch group db: node n1 does not allow root")
	d.run(f, nil, 0, "deploy job --command "+fsm.SampleCommand+" --detach")
	if out, _ := paceline(t.Context(), "status", "--endpoint", f.nodes[0].api()); !strings.Contains(out, "no node may launch group job") {
		t.Error(out)
	}
}

// volumeDirectory returns the data of group db's volume on a node.
func (f *fleet) volumeDirectory(node string) string {
	f.t.Helper()
	volumes, err := f.any().ListVolumes(f.t.Context(), client.WithConsistency(client.Strong))
	must(f.t, err)

	v := volumes.Items[0]
	return filepath.Join(f.dir, node, "volumes", fmt.Sprintf("db.data.%s.%d", v.ID, v.Generation), "data")
}

// wantFile compares the owner, the mode and the content of a file.
func wantFile(t *testing.T, dir, name, want string) {
	t.Helper()
	eventually(t, settleDeadline, name, func() error {
		content, err := fs.ReadFile(os.DirFS(dir), name)
		if err != nil {
			return err
		}
		info, err := fs.Stat(os.DirFS(dir), name)
		if err != nil {
			return err
		}

		stat := info.Sys().(*syscall.Stat_t)
		if got := fmt.Sprintf("%d:%d %s %s", stat.Uid, stat.Gid, info.Mode(), content); got != want {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

const frontConfiguration = `daemon off; pid /cache/pid; error_log stderr; events {}
http {
  access_log off;
  client_body_temp_path /cache/a; proxy_temp_path /cache/b; fastcgi_temp_path /cache/c; uwsgi_temp_path /cache/d; scgi_temp_path /cache/e;
  server {
    listen 8080;
    root /srv;
    location /static/ { root /; }
    location /version { return 200 "%s"; }
    location /key { alias /run/secrets/key; }
  }
}
`

// TestSharedVolumesAndMountedFiles has nginx serve what another group writes, through deploys, a move and a restore.
func TestSharedVolumesAndMountedFiles(t *testing.T) {
	t.Parallel()
	inCI(t)
	needs(t, "docker", "nginx", "curl")
	needsEngine(t)

	image := importPrograms(t, "sh", "sleep", "nginx")
	f := running(t, 2, "--docker", "--docker-allow-image", image, "--allow-artifacts", "--profile", "wan")
	d := newDrill(f)
	write := func(name, text string) {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(d.dir, name)), 0o755))
		must(t, os.WriteFile(filepath.Join(d.dir, name), []byte(text), 0o600))
	}
	serves := func(path, want string) {
		t.Helper()
		eventually(t, settleDeadline, "nginx serves "+path, func() error {
			for _, i := range f.active("front") {
				if out, _ := exec.Command("curl", "-sm5", "--noproxy", "*", "http://"+i.Address+path).Output(); strings.TrimSpace(string(out)) == want {
					return nil
				}
			}
			return fmt.Errorf("no instance responds with %q", want)
		})
	}
	upload := func(text string) { d.run(f, []byte("echo "+text+" > /data/upload"), 0, "exec -i app -- /bin/sh") }

	write("nginx.conf", fmt.Sprintf(frontConfiguration, "one"))
	write("static/style.css", "style")
	write("static/.env", "PASSWORD=1")
	d.run(f, []byte("open-sesame"), 0, "secret set key")
	d.run(f, nil, 0, "deploy app --image "+image+" --command /bin/sleep --arg 3600 --stop-signal KILL --bake 1ms --backup-max-pause 1m --volume data:/data:shared,overlap")
	front := "deploy front --image " + image + " --command /bin/nginx --arg=-e --arg=stderr --arg=-c --arg=/etc/nginx.conf --check tcp --bake 1ms --volume cache:/cache " +
		"--backup-max-pause 1m --volume app/data:/srv:ro --mount nginx.conf:/etc/nginx.conf --mount static:/static --secret-file /run/secrets/key=key"
	d.run(f, nil, 0, front+" --dry-run", "note: the upload of static leaves out .env")
	d.run(f, nil, 0, front)

	upload("first")
	for path, want := range map[string]string{"/upload": "first", "/static/style.css": "style", "/version": "one", "/key": "open-sesame"} {
		serves(path, want)
	}
	d.run(f, []byte("[ -e /static/.env ] || (echo > /srv/x) || (echo > /etc/nginx.conf) || (echo > /static/x) || (echo > /run/secrets/key) || exit 7"), 7, "exec -i front -- /bin/sh")
	d.run(f, nil, 0, "volume get app/data", "front")
	d.run(f, nil, 5, "group delete app", "is mounted by group front")
	if !isFull() {
		return
	}

	write("nginx.conf", fmt.Sprintf(frontConfiguration, "two"))
	d.run(f, nil, 0, "deploy front --mount nginx.conf:/etc/nginx.conf")
	serves("/version", "two")
	d.run(f, nil, 0, "group rollback front")
	serves("/version", "one")
	d.run(f, nil, 0, "deploy app --env COLOR=blue")

	target := f.nodes[0].name
	if f.active("app")[0].Node == target {
		target = f.nodes[1].name
	}
	d.run(f, nil, 0, "volume move app/data "+target)
	serves("/upload", "first")
	if node := f.active("front")[0].Node; node != target {
		t.Errorf("the guest is on %s, and its owner on %s", node, target)
	}

	d.run(f, nil, 0, "cluster recovery-key recovery.key")
	d.run(f, nil, 0, "backup save backup")
	upload("second")
	serves("/upload", "second")
	d.run(f, nil, 0, restoreLine+"backup --only volume/app,volume/front --yes")
	serves("/upload", "first")
	d.run(f, nil, 0, "volume revert app --yes")
	serves("/upload", "second")

	d.run(f, nil, 0, "group delete front --wait")
	d.run(f, nil, 0, "group delete app --wait")
}

// importPrograms makes an image with some of this machine's programs in /bin, and returns its name.
func importPrograms(t *testing.T, programs ...string) string {
	const script = `set -e; cd "$1"; shift; mkdir bin
for name; do
  cp "$(command -v "$name")" bin/
  ldd "bin/$name" | grep -o '/[^ ]*' | xargs cp -L --parents -t .
done
chmod -R a+rX .; tar -c . | docker import - "$0"`

	name := fmt.Sprintf("paceline-e2e-%d-programs", os.Getpid())
	outputOf(t, "sh", append([]string{"-c", script, name, t.TempDir()}, programs...)...)
	t.Cleanup(func() { harness.RemoveImage(t, name) })
	return name
}

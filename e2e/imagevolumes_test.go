//go:build linux

package e2e_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

const wikiFile = `
name: site
services:
  wiki:
    image: %s
    init: true
    command: [/bin/sh, -c, "echo %s >>/data/starts; exec /bin/sleep 3600"]
    x-paceline: {group: {update: {bake: 100ms}}}
`

// serveImage runs a registry with one image, which has a shell and the VOLUME /data, and returns the image's repository.
func serveImage(t *testing.T) string {
	layer := outputOf(t, "sh", "-ec", `programs="/bin/sh /bin/cat /bin/sleep"; tar -ch $programs $(ldd $programs | grep -o '/[^ ]*\.so[^ ]*' | sort -u) 2>/dev/null`)
	digestOf := func(content string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(content))) }
	config := fmt.Sprintf(`{"author":%q,"architecture":%q,"os":"linux","config":{"Volumes":{"/data":{}}},"rootfs":{"type":"layers","diff_ids":[%q]}}`,
		t.TempDir(), runtime.GOARCH, digestOf(layer))

	const manifestType = "application/vnd.docker.distribution.manifest.v2+json"
	manifest := fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"config":{"mediaType":"application/vnd.docker.container.image.v1+json","size":%d,"digest":%q},`+
		`"layers":[{"mediaType":"application/vnd.docker.image.rootfs.diff.tar.gzip","size":%d,"digest":%q}]}`,
		manifestType, len(config), digestOf(config), len(layer), digestOf(layer))

	contents := map[string]string{"latest": manifest, digestOf(manifest): manifest, digestOf(config): config, digestOf(layer): layer}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		content := contents[path.Base(r.URL.Path)]
		if content == manifest {
			w.Header().Set("Content-Type", manifestType)
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(content)))
		w.Header().Set("Docker-Content-Digest", digestOf(content))
		_, _ = w.Write([]byte(content))
	}))

	t.Cleanup(func() {
		server.Close()
		outputOf(t, "sh", "-c", `docker ps -aq -f ancestor=$0 | xargs -r docker rm -f; docker rmi -f $0; true`, digestOf(config))
	})
	return server.Listener.Addr().String() + "/wiki"
}

// clusterWithImage runs a node with Docker, and a registry with an image that the node has not pulled.
func clusterWithImage(t *testing.T) (*fleet, string) {
	needs(t, "docker", "ldd")
	needsEngine(t)

	image := serveImage(t)
	f := running(t, 1, "--docker", "--trust-deployers")
	owner := ownerFilter(f.nodes[0])
	t.Cleanup(func() {
		f.shutDown()
		harness.RemoveContainers(t, owner)
	})
	return f, image
}

// awaitBothStarts waits until the volume of a group has the lines of both versions.
func awaitBothStarts(t *testing.T, f *fleet, group string) {
	eventually(t, settleDeadline, "both starts", func() error {
		starts, _ := paceline(t.Context(), "--endpoint", f.nodes[0].api(), "exec", group, "--", "/bin/cat", "/data/starts")
		if strings.Join(strings.Fields(starts), " ") != "one two" {
			return fmt.Errorf("the image's volume has %q", starts)
		}
		return nil
	})
}

func TestComposeKeepsTheVolumeOfAnImageThatNobodyHasPulled(t *testing.T) {
	t.Parallel()
	inCI(t)
	f, image := clusterWithImage(t)

	file := filepath.Join(t.TempDir(), "compose.yaml")
	for _, version := range []string{"one", "two"} {
		text := fmt.Sprintf(wikiFile, image, version)
		must(t, os.WriteFile(file, []byte(text), 0o600))
		t.Log(f.cli("apply", "-f", file, "--wait"))
	}

	awaitBothStarts(t, f, "site-wiki")
	f.cli("plan", "-f", file)
}

func TestADeployKeepsTheVolumeOfAnImageThatNobodyHasPulled(t *testing.T) {
	t.Parallel()
	inCI(t)
	f, image := clusterWithImage(t)

	for _, version := range []string{"one", "two"} {
		script := "echo " + version + " >>/data/starts; exec /bin/sleep 3600"
		t.Log(f.cli("deploy", "wiki", "--image", image, "--command", "/bin/sh", "--arg=-c", "--arg", script, "--bake", "100ms"))
	}
	awaitBothStarts(t, f, "wiki")
}

//go:build linux

package docker_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// stateWith returns the state of a cluster that has node n1, and a template for each of some images or artifacts.
func stateWith(cluster string, programs ...string) *fsm.State {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: cluster}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Node(fsm.Node{Name: "n1"})
	for k, program := range programs {
		t := fsm.Template{Name: fmt.Sprint("t", k), Driver: fsm.DriverDocker, Image: program}
		if fsm.ValidDigest(program) {
			c.Must(fsm.PutArtifact{Sent: true, Artifact: fsm.Artifact{Digest: program}})
			t.Image, t.Artifact = "", program
		}
		c.Must(fsm.PutTemplate{Template: t})
	}
	return c.State()
}

func (n *node) cleanUp(t *testing.T, local, current *fsm.State, after time.Duration) {
	t.Helper()
	must(t, n.RemoveUnusedImages(t.Context(), local, func(context.Context) (*fsm.State, error) { return current, nil }, time.Now().Add(after)))
}

func wantImage(t *testing.T, when, name string, want bool) {
	t.Helper()
	if _, err := ask("GET", "/images/"+name+"/json", nil); (err == nil) != want {
		t.Errorf("%s, the engine has %s: %t", when, name, !want)
	}
}

func TestOnlyOwnImagesThatNoVersionNeedsAreRemoved(t *testing.T) {
	n := open(t)
	registry := privateRegistry(t)
	n.cfg.Images = append(n.cfg.Images, registry+"/")
	n.reopen(t)

	push := func(name string) (pin string) {
		importImage(t, name, name)
		auth := base64.URLEncoding.EncodeToString(fmt.Appendf(nil, `{"username":"ci","password":%q}`, password))
		_, err := ask("POST", "/images/"+name+"/push?tag=latest", nil, auth)
		must(t, err)
		pin, err = n.ResolveWithLogin(t.Context(), name, "ci:"+password)
		must(t, err)
		return pin
	}
	byDigest := func(pin string) string { return strings.Replace(pin, ":latest@", "@", 1) }

	pulled, theirs, built := push(registry+"/pulled"), push(registry+"/theirs"), own+"/built"
	_, err := ask("DELETE", "/images/"+registry+"/pulled", nil)
	must(t, err)
	importImage(t, built, "built here")
	local, err := n.ResolveWithLogin(t.Context(), built, "")
	must(t, err)
	_, localID, _ := strings.Cut(local, "@sha256:")
	pinTag := built + ":paceline-" + localID
	t.Cleanup(func() {
		for _, name := range []string{byDigest(pulled), registry + "/theirs", built, pinTag} {
			_, _ = ask("DELETE", "/images/"+name, nil)
		}
	})

	for _, image := range []string{pulled, theirs} {
		must(t, n.Prefetch(t.Context(), driver.Spec{Image: image, RegistryLogin: "ci:" + password}))
	}
	n.reopen(t)

	needing, empty := stateWith("c", pulled, local), stateWith("c")
	for when, cleanUp := range map[string]func(){
		"while versions need them": func() { n.cleanUp(t, needing, needing, time.Hour) },
		"on a node that is behind": func() { n.cleanUp(t, empty, needing, time.Hour) },
		"just after the pull":      func() { n.cleanUp(t, empty, empty, 0) },
		"without a quorum": func() {
			_ = n.RemoveUnusedImages(t.Context(), empty, func(context.Context) (*fsm.State, error) { return nil, errors.New("no quorum") }, time.Now().Add(time.Hour))
		},
	} {
		cleanUp()
		wantImage(t, when, byDigest(pulled), true)
		wantImage(t, when, pinTag, true)
	}

	n.cleanUp(t, empty, empty, time.Hour)
	for name, stays := range map[string]bool{byDigest(pulled): false, pinTag: true, built: true, byDigest(theirs): true} {
		wantImage(t, "in the end", name, stays)
	}
}

func TestALoadedImageThatNeverRanIsRemoved(t *testing.T) {
	n := open(t)
	digest := fsm.DigestPrefix + strings.Repeat("c", 64)
	dir := filepath.Join(t.TempDir(), strings.TrimPrefix(digest, fsm.DigestPrefix))
	must(t, os.Rename(saved(t, layerOf("file", []byte(own+t.Name()))), dir))
	must(t, n.Prefetch(t.Context(), driver.Spec{ArtifactDir: dir}))

	record, err := os.ReadFile(filepath.Join(n.cfg.Dir, ".images"))
	must(t, err)
	tag := strings.Split(string(record), `"`)[1]

	n.cleanUp(t, stateWith("c", digest), stateWith("c", digest), time.Hour)
	wantImage(t, "while a version has the artifact", tag, true)
	n.cleanUp(t, stateWith("c"), stateWith("c"), time.Hour)
	wantImage(t, "afterwards", tag, false)
}

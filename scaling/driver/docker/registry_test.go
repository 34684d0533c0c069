//go:build linux

package docker_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
)

const password = "pass:word"

// privateRegistry runs a real registry on loopback that admits only ci, and returns its address.
func privateRegistry(t *testing.T) string {
	program := tier.RequireProgram(t, "docker-registry")

	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	must(t, err)
	dir, socket := t.TempDir(), fmt.Sprintf("@%s-registry-%d", own, sockets.Add(1))
	config := fmt.Sprintf("version: 0.1\nstorage: {inmemory: {}}\nhttp: {net: unix, addr: %q}\nauth: {htpasswd: {realm: test, path: users}}\n", socket)
	must(t, os.WriteFile(filepath.Join(dir, "users"), fmt.Appendf(nil, "ci:%s\n", hash), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "config.yml"), []byte(config), 0o600))

	cmd := exec.CommandContext(t.Context(), program, "serve", "config.yml")
	cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })

	// The test holds the port, so that no other program can take it first.
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }
	drivertest.Eventually(t, "the registry listens", func() bool {
		conn, err := dial(t.Context(), "", "")
		return err == nil && conn.Close() == nil
	})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "registry"})
	proxy.Transport = &http.Transport{DisableKeepAlives: true, DialContext: dial}
	return listen(t, "tcp", "127.0.0.1:0", proxy.ServeHTTP)
}

// importImage gives the engine a tiny image without a command.
func importImage(t *testing.T, name, content string) {
	_, err := ask("POST", "/images/create?fromSrc=-&repo="+name, layerOf("file", []byte(content)))
	must(t, err)
}

func TestPrivateRegistry(t *testing.T) {
	n := open(t)
	name := privateRegistry(t) + "/web"
	n.cfg.Images = []string{name}
	n.reopen(t)

	importImage(t, name, "pushed")
	auth := base64.URLEncoding.EncodeToString(fmt.Appendf(nil, `{"username":"ci","password":%q}`, password))
	pushed, err := ask("POST", "/images/"+name+"/push?tag=latest", nil, auth)
	_, removed := ask("DELETE", "/images/"+name, nil)
	if err != nil || removed != nil || strings.Contains(pushed, "errorDetail") {
		t.Fatalf("%s, %v, %v", pushed, err, removed)
	}

	pin, err := n.ResolveWithLogin(t.Context(), name, "ci:"+password+"\n")
	must(t, err)
	_, digest, _ := strings.Cut(pin, "@")
	t.Cleanup(func() { _, _ = ask("DELETE", "/images/"+name+"@"+digest, nil) })

	for login, says := range map[string]string{"": "requires a login", "ci:wrong": "refused the login"} {
		_, err = n.ResolveWithLogin(t.Context(), name, login)
		wantError(t, err, fsm.NotFound, says)
		n.refuses(t, driver.Spec{ID: "a", Image: pin, RegistryLogin: login}, fsm.NotFound, says)
	}

	s := driver.Spec{ID: "a", Image: pin, RegistryLogin: "ci:" + password}
	importImage(t, name, "built here")
	n.refuses(t, s, fsm.Unavailable, "is a local image")
	_, err = ask("DELETE", "/images/"+name, nil)
	must(t, err)

	n.refuses(t, s, fsm.Invalid, "command specified") // so it was pulled
}

//go:build linux

package upgrade_test

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/upgrade"
)

func TestMain(m *testing.M) {
	upgrade.InitLauncher()
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A process of an earlier version sends and expects these fields.
func TestProtocolKeepsItsFields(t *testing.T) {
	recorded, err := os.ReadFile("testdata/protocol.json")
	must(t, err)
	decoder := json.NewDecoder(bytes.NewReader(recorded))
	decoder.DisallowUnknownFields()
	must(t, decoder.Decode(new(upgrade.Protocol)))

	const want = "--take-over upgrade.sock /upgrade /ready /report /propose /keys /groupof /turn hello socket start ready commit done output"
	if got := strings.Join(upgrade.Words, " "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFailedSuccessorIsExplained(t *testing.T) {
	for binary, want := range map[string]string{
		"\x7fELF, cut off":           "exec format error",
		"#!/bin/sh\nexit 1\n":        "it has exited (exit status 1)",
		"#!/bin/sh\nkill -KILL $$\n": "it has exited (signal: killed)",
	} {
		path := filepath.Join(t.TempDir(), "paceline")
		must(t, os.WriteFile(path, []byte(binary), 0o700))

		if err := upgrade.AwaitHello(t.Context(), path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", binary, err, want)
		}
	}
}

func TestFailedUpgradeIsLogged(t *testing.T) {
	path := filepath.Join(t.TempDir(), "paceline")
	must(t, os.WriteFile(path, []byte("\x7fELF, cut off"), 0o700))

	var log strings.Builder
	upgrade.FailToUpgrade(t.Context(), path, slog.New(slog.NewTextHandler(&log, nil)))
	if got := log.String(); !strings.Contains(got, "level=WARN") || !strings.Contains(got, "exec format error") {
		t.Errorf("the log is %q", got)
	}
}

func TestWrittenFile(t *testing.T) {
	for name, c := range map[string]struct {
		flags                 int
		isUnlinked, isWritten bool
	}{
		"read":            {os.O_RDONLY, false, false},
		"written":         {os.O_WRONLY, false, true},
		"locked database": {os.O_RDWR, false, true},
		"buffered upload": {os.O_RDWR, true, false},
	} {
		dir := t.TempDir()
		f, err := os.OpenFile(filepath.Join(dir, "file"), c.flags|os.O_CREATE, 0o600)
		must(t, err)
		if c.isUnlinked {
			must(t, os.Remove(f.Name()))
		}

		if got, err := upgrade.WrittenFile(dir); err != nil || (got != "") != c.isWritten {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
		must(t, f.Close())
	}
}

// Root runs the command in a directory that the node's user controls.
func TestCommandSendsOnlyTheNodesOwnToken(t *testing.T) {
	for name, c := range map[string]struct {
		change func(t *testing.T, tokenFile string)
		want   string
	}{
		"the node's": {func(*testing.T, string) {}, ""},
		"a link": {func(t *testing.T, file string) {
			must(t, os.Rename(file, file+".other"))
			must(t, os.Symlink(file+".other", file))
		}, "symbolic links"},
		"another user's": {func(t *testing.T, file string) {
			if os.Chown(file, 65534, 65534) != nil || os.Geteuid() != 0 {
				t.Skip("needs root")
			}
		}, "but the node's token to user 65534"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir()) // the whole path may be too long for a socket
			must(t, os.WriteFile("admin.json", []byte(`{"token": "pln_test"}`), 0o600))
			c.change(t, "admin.json")

			var isSent atomic.Bool
			l, err := net.Listen("unix", "upgrade.sock")
			must(t, err)
			l.(*net.UnixListener).SetUnlinkOnClose(false) // a late Serve would remove the next case's socket
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				isSent.Store(r.Header.Get("Authorization") == "Bearer pln_test")
				_, _ = w.Write([]byte(`{"result": {}}`))
			})}
			go func() { _ = server.Serve(l) }()
			defer server.Close() //nolint:errcheck // the test is over

			_, err = upgrade.Run(t.Context(), ".", upgrade.Request{Timeout: time.Minute}, func(string) {})
			if isSent.Load() != (c.want == "") || (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
				t.Errorf("sent is %t, and the error %v; want %q", isSent.Load(), err, c.want)
			}
		})
	}
}

package main_test

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/examples/provisioner"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/driver/webhook"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var key = []byte(strings.Repeat("k", 32))

// serve runs a provisioner, and returns a function that opens a cluster's driver for it.
func serve(t *testing.T) func(cluster string) driver.Driver {
	images := t.TempDir()
	if err := os.WriteFile(filepath.Join(images, "shell"), []byte("#!/bin/sh\neval \"$PACELINE_USER_DATA\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	h, end := main.New(images, []byte("the next key"), key)
	t.Cleanup(end)
	server := httptest.NewTLSServer(h)
	t.Cleanup(server.Close)
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	return func(cluster string) driver.Driver {
		d, err := webhook.New(webhook.Config{URL: server.URL + "/hooks", Key: key, Roots: roots, Cluster: func() string { return cluster }, Poll: 10 * time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = d.Close() })
		return d
	}
}

func spec(_ *testing.T, id string, b drivertest.Behaviour) driver.Spec {
	s := driver.Spec{ID: id, Group: "web", Term: 1, Image: "shell", UserData: "echo hello; exec sleep 600"}
	switch b {
	case drivertest.Exits:
		s.UserData = "exit 3"
	case drivertest.IgnoresStop:
		s.UserData = "trap '' TERM; " + s.UserData
	case drivertest.Forbidden:
		s.Image = "../../../../bin/sh"
	case drivertest.Missing:
		s.Image = "absent"
	}
	return s
}

// The driver webhook and this provisioner share no code, and pass the suite together.
func TestConformance(t *testing.T) {
	drivertest.Run(t, func(t *testing.T) *drivertest.Harness {
		open := serve(t)
		return &drivertest.Harness{Driver: open("c1"), Spec: spec, Remote: true, Reopen: func(*testing.T) driver.Driver { return open("c1") }}
	})
}

func TestStopOvertakesStart(t *testing.T) {
	open := serve(t)
	if _, err := open("c1").Stop(t.Context(), "a", driver.StopSpec{Term: 1}); fsm.KindOf(err) != fsm.NotFound {
		t.Fatal(err)
	}
	if _, err := open("c1").Start(t.Context(), spec(t, "a", drivertest.Serves)); fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("the late start: %v", err)
	}
	if _, err := open("c2").Start(t.Context(), spec(t, "a", drivertest.Serves)); err != nil {
		t.Errorf("the start of another cluster: %v", err)
	}
	if list, err := open("c1").List(t.Context()); err != nil || len(list) != 0 {
		t.Errorf("the first cluster sees %v, %v", list, err)
	}
}

func TestForgedOrders(t *testing.T) {
	h, end := main.New(t.TempDir(), key)
	defer end()
	now, old := fmt.Sprint(time.Now().Unix()), fmt.Sprint(time.Now().Add(-time.Hour).Unix())
	for name, c := range map[string]struct{ stamp, signature string }{
		"genuine":      {now, main.Sign(key, []byte("{}"), "request", "list", now, "")},
		"unsigned":     {now, ""},
		"another key":  {now, main.Sign(key[1:], []byte("{}"), "request", "list", now, "")},
		"another body": {now, main.Sign(key, []byte("{ }"), "request", "list", now, "")},
		"another call": {now, main.Sign(key, []byte("{}"), "request", "stop", now, "")},
		"old":          {old, main.Sign(key, []byte("{}"), "request", "list", old, "")},
		"redated":      {now, main.Sign(key, []byte("{}"), "request", "list", old, "")},
	} {
		r, w := httptest.NewRequest(http.MethodPost, "/list", strings.NewReader("{}")), httptest.NewRecorder()
		r.Header = http.Header{"Paceline-Timestamp": {c.stamp}, "Paceline-Signature": {c.signature}}
		if h.ServeHTTP(w, r); (w.Code == http.StatusOK) != (name == "genuine") {
			t.Errorf("%s: status %d", name, w.Code)
		}
	}
}

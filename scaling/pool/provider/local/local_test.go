//go:build linux

package local_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
	"github.com/pacelinehq/paceline/scaling/pool/provider/command"
	"github.com/pacelinehq/paceline/scaling/pool/provider/local"
	"github.com/pacelinehq/paceline/scaling/pool/provider/providertest"
)

// The tests in e2e run real agents.
func TestConformance(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "it's a [dir]")
	agent := filepath.Join(t.TempDir(), "agent")
	if err := os.WriteFile(agent, []byte("#!/bin/sh\nexec sleep 600\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	script, err := local.Install(local.Options{Dir: dir, Binary: agent})
	if err != nil {
		t.Fatal(err)
	}

	like := provider.Request{Cluster: "C1", ID: "workers-m", Pool: &fsm.NodePool{Name: "workers"}}
	if err := providertest.Check(t.Context(), &command.Provider{Path: string(script)}, like); err != nil {
		t.Fatal(err)
	}
}

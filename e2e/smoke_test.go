//go:build linux

package e2e_test

import "testing"

func TestFleet(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 3)
	mustPut(t, f.any(), "hello", "1")
	f.equalStates()
}

package a_test

import (
	"os/exec"
	"testing"
)

func TestCurl(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("no curl")
	}
}

func dig(t *testing.T) string {
	path, err := exec.LookPath("dig")
	if err != nil {
		t.Skip(err)
	}
	return path
}

package a_test

import (
	"os/exec"
	"testing"
)

func TestCurl(t *testing.T) {
	tier.RequireProgram(t, "curl")
	if _, err := exec.LookPath("sh"); err != nil {
		t.Fatal(err)
	}
}

//go:build linux

package process_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

func TestDeprecatedSelfPath(t *testing.T) {
	n := open(t, func(c *process.Config) {
		c.SelfPath = "/bin/sh"
		c.SelfArgs = []string{"-c", `echo "the shell got $0"; exec sleep 60`}
	})
	n.run(t, sample("a", "this"))

	drivertest.Eventually(t, "the other program has run with the template's arguments", func() bool {
		chunk, err := n.Logs(t.Context(), "a", driver.LogQuery{})
		return err == nil && strings.Contains(string(chunk.Data), "the shell got this")
	})
}

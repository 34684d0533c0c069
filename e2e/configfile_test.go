//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A node takes its file as written, except for the name in an existing data directory.
func TestConfigurationFile(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := newFleet(t, 1)
	n, file := f.nodes[0], filepath.Join(f.dir, "node.yaml")
	n.argv = []string{"agent", "--config", file}
	configure := func(text string) {
		common := fmt.Sprintf("data-dir: %s\nbind: %s\nopen-api: on\n", n.dir, n.ip)
		must(t, os.WriteFile(file, []byte(common+text), 0o600))
	}

	configure("name: a\n---\nzone: b\n")
	out, code := paceline(t.Context(), n.argv...)
	if code != 2 || !strings.Contains(out, "node.yaml:6: a second document") {
		t.Fatalf("exit code %d: %s", code, out)
	}

	n.name = "9"
	configure("name: 9\nlabel: {}\nallow-artifacts: yes\n") // what 97b98e1 made of 011
	n.start()
	f.whole()
	n.term()

	configure("name: 011\nzone: 02\nlabel: {os: 24.10, bay: 003, born: 2023-05-06, lot: 2e3, unset: }\nmemory: 1G\n")
	n.start()
	n.says("the node keeps the name 9")
	eventually(t, settleDeadline, "the zone and the labels as written", func() error {
		out, _ := paceline(t.Context(), "node", "list", "-o", "wide", "-e", n.api())
		row := strings.Join(strings.Fields(out), " ")
		for _, want := range []string{" 9 02 ready ", " 1024MiB ", " bay=003,born=2023-05-06,lot=2e3,os=24.10,unset= "} {
			if !strings.Contains(row, want) {
				return fmt.Errorf("%q is not in %s", want, out)
			}
		}
		return nil
	})
}

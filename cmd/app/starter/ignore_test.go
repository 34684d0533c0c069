package starter_test

import (
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/cmd/app/starter"
	"github.com/pacelinehq/paceline/internal/input/ignorefile"
)

func TestTheIgnoreFileDropsNoOrdinaryFile(t *testing.T) {
	for _, l := range starter.Languages {
		dir := filepath.Join(t.TempDir(), "cart")
		if _, err := (starter.Starter{Language: l, Example: starter.Cart}).Write(dir); err != nil {
			t.Fatal(err)
		}
		rules, err := ignorefile.Read(dir)
		if err != nil {
			t.Fatal(err)
		}

		for name, want := range map[string]bool{
			"lang/en/auth.json": false, "data/turn-order.json": false, "turn-order.json": false, "turn-20240101.json": false,
			".env": true, "auth.json": l.Name == "php",
		} {
			if got := rules.ExcludesFile(name); got != want {
				t.Errorf("%s: %s is left out: %t", l.Name, name, got)
			}
		}
	}
}

package ignorefile_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/internal/input/ignorefile"
)

func TestOnlyAnExactNameNamesAFile(t *testing.T) {
	const odd = "[id]/a*.env"
	for _, c := range []struct {
		lines, name string
		want        bool
	}{
		{"", ".env", false},
		{"!.env", "config/.env", true},
		{"!/.env", ".env", true},
		{"!/.env", "config/.env", false},
		{"!*/.env", "config/.env", true},
		{"\ufeff.env\r\n!.env \r\n", ".env", true},
		{"!.env\n.env", ".env", false},
		{"!.env\n!*", ".env", true},
		{"!*", ".env", false},
		{"!**", ".env", false},
		{"!.env*", ".env", false},
		{"!.en[v]", ".env", false},
		{"!.env/", ".env", false},
		{"!config/\n!config\n!config/**", "config/.env", false},
		{"!/" + ignorefile.Escape(odd), odd, true},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, ignorefile.Name), []byte(c.lines), 0o600); err != nil {
			t.Fatal(err)
		}

		rules, err := ignorefile.Read(dir)
		if got := rules.Names(c.name); got != c.want || err != nil {
			t.Errorf("%q names %s: got %v, want %v; error: %v", c.lines, c.name, got, c.want, err)
		}
	}
}

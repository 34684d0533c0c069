package nodeaddr_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
)

func TestOf(t *testing.T) {
	for _, tc := range []struct{ name, api, traffic, want string }{
		{"a server", "192.0.2.1:7700", "192.0.2.2:7780", "192.0.2.1:7700"},
		{"a public name", "n1.example:443", "192.0.2.2:7780", "n1.example:443"},
		{"one machine", "127.0.0.1:7710", "127.0.0.1:7781", "127.0.0.1:7710"},
		{"a published port", "127.0.0.1:7710", "192.0.2.2:7780", "192.0.2.2:7780"},
		{"a published port by name", "localhost:7710", "192.0.2.2:7780", "192.0.2.2:7780"},
		{"a published port of IPv6", "[::1]:7710", "[2001:db8::2]:7780", "[2001:db8::2]:7780"},
		{"no proxy", "127.0.0.1:7710", "", "127.0.0.1:7710"},
		{"no API", "", "192.0.2.2:7780", ""},
	} {
		if got := nodeaddr.Of(&fsm.Node{API: tc.api, Traffic: tc.traffic}); got != tc.want {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}

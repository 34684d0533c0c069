package routing_test

import (
	"net/netip"
	"testing"

	"github.com/pacelinehq/paceline/routing"
)

// Running instances have these addresses in their variables.
func TestLinkAddressesNeverChange(t *testing.T) {
	for _, c := range []struct {
		internal string
		port     int
		want     string
	}{
		{"127.0.0.1", 6379, "127.24.235.1"},
		{"127.0.0.1", 5432, "127.21.56.1"},
		{"127.0.0.2", 5432, "127.21.56.2"},
		{"127.1.1.1", 5432, "127.20.57.1"},
		{"::1", 5432, ""},
	} {
		got, has := routing.LinkAddr(netip.MustParseAddr(c.internal), c.port)
		if has != (c.want != "") || (has && got.String() != c.want) {
			t.Errorf("%+v: got %v, %t", c, got, has)
		}
	}
}

package config_test

import (
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

func TestPortableDriverIsNoFallback(t *testing.T) {
	for _, c := range []struct {
		goos                   string
		unconfined, flag, want bool
	}{
		{goos: "linux", unconfined: true},
		{goos: "linux", flag: true, want: true},
		{goos: "darwin"},
		{goos: "darwin", unconfined: true, want: true},
		{goos: "darwin", flag: true, want: true},
	} {
		cfg := config.Config{AllowUnconfined: c.unconfined, PortableDriver: c.flag}
		if got := cfg.UsesPortableDriver(c.goos); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

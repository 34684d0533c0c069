package config_test

import (
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

func TestPortableDriverIsNoFallback(t *testing.T) {
	for _, c := range []struct {
		goos, peers string
		flag, want  bool
	}{
		{goos: "linux", peers: "127.0.0.1:7701"},
		{goos: "linux", peers: "127.0.0.1:7701", flag: true, want: true},
		{goos: "darwin", peers: "127.0.0.1:7701", want: true},
		{goos: "darwin", peers: "0.0.0.0:7701"},
		{goos: "darwin", peers: "0.0.0.0:7701", flag: true, want: true},
	} {
		cfg := config.Config{PeerAddr: c.peers, PortableDriver: c.flag}
		if got := cfg.UsesPortableDriver(c.goos); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

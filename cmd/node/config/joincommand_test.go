package config_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

func TestJoinCommand(t *testing.T) {
	for want, c := range map[string]config.Config{
		"--data-dir /var/lib/paceline --advertise auto --allow-artifacts": {
			Name: "n1", Zone: "a", DataDir: "/var/lib/paceline", AllowArtifacts: true, TokenFile: "/etc/tokens", OpenAPI: config.OpenMachine,
		},
		"--data-dir /data --advertise auto --allow-public-instances --http-addr 127.0.0.1:8080 --https-addr :443": {
			DataDir: "/data", HTTPAddr: "127.0.0.1:8080", HTTPSAddr: "192.0.2.1:443", InternalAddr: "127.0.0.2", AllowPublicInstances: true,
		},
		"--data-dir /data --advertise auto --trust-deployers":   {DataDir: "/data", TrustDeployers: true},
		"--data-dir /data --advertise auto --https-addr on":     {DataDir: "/data", PeerAddr: "127.0.0.1:7701", HTTPSAddr: "127.0.0.1:7743"},
		"--data-dir /data --advertise auto --shutdown-delay 3s": {DataDir: "/data", ShutdownDelay: 3 * time.Second},
		"--data-dir /data --advertise auto --restart-grace 0s":  {DataDir: "/data", RestartGrace: new(time.Duration(0))},
		`--data-dir '/srv/anna'\''s $data' --advertise auto --port-base 8800 --profile wan --allow /opt/ --allow '"/a,b"'`: {
			DataDir: "/srv/anna's $data", PortBase: 8800, Profile: "wan", Allow: []string{"/opt/", "/a,b"},
		},
	} {
		want = "paceline agent " + want + " --join 'plj1-x@[2001:db8::1]:7701'"
		if got := c.JoinCommand("plj1-x@[2001:db8::1]:7701"); got != want {
			t.Errorf("the command is\n%s\nwant\n%s", got, want)
		}
	}
}

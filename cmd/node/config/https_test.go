package config_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

func TestHTTPSAndInternalAddresses(t *testing.T) {
	for _, c := range []struct {
		cfg  config.Config
		want string // in the error; "" for none
	}{
		{config.Config{HTTPAddr: ":80", HTTPSAddr: ":443"}, ""},
		{config.Config{HTTPAddr: "on", HTTPSAddr: "on"}, ""},
		{config.Config{HTTPAddr: "127.0.0.1:0", HTTPSAddr: "127.0.0.1:0"}, ""},
		{config.Config{HTTPAddr: "192.0.2.1:80", TrafficAddr: "10.0.0.1:80"}, ""},
		{config.Config{HTTPSAddr: "443"}, "write :443"},
		{config.Config{HTTPSAddr: ":https"}, `--https-addr ":https" must have a port number`},
		{config.Config{HTTPAddr: ":65536"}, "must have a port number"},
		{config.Config{HTTPAddr: ":443", HTTPSAddr: "10.0.0.1:443"}, "--https-addr 10.0.0.1:443 has the port of --http-addr :443"},
		{config.Config{HTTPAddr: ":80", TrafficAddr: "0.0.0.0:80"}, "--http-addr :80 has the port of --traffic-addr"},
		{config.Config{HTTPSAddr: ":7700"}, "has the port of --api-addr"},
		{config.Config{HTTPSAddr: ":6060", DebugAddr: "127.0.0.1:6060"}, "has the port of --debug-addr"},
		{config.Config{InternalAddr: "::1"}, ""},
		{config.Config{InternalAddr: "127.0.0.2:80"}, "without a port"},
		{config.Config{InternalAddr: "off"}, "must be a loopback IP address"},
		{config.Config{InternalAddr: "0.0.0.0"}, "--internal-addr 0.0.0.0 must be a loopback address"},
		{config.Config{InternalAddr: "10.0.0.1"}, "must be a loopback address"},
	} {
		_, err := normalised(c.cfg)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%q, %q, %q: got %v, want %q", c.cfg.HTTPAddr, c.cfg.HTTPSAddr, c.cfg.InternalAddr, err, c.want)
		}
	}
}

func TestHTTPSListeners(t *testing.T) {
	c, err := normalised(config.Config{Advertise: "10.0.0.1", HTTPSAddr: "on"})
	must(t, err)
	if c.HTTPAddr != config.Off || c.HTTPSAddr != "0.0.0.0:7743" || c.PortUse(7743) != "its HTTPS listener" {
		t.Errorf("the listeners are %s and %s, and 7743 is %q", c.HTTPAddr, c.HTTPSAddr, c.PortUse(7743))
	}
	if err := c.CheckHTTPSWithoutKey(); err == nil || !strings.Contains(err.Error(), "--https-addr requires a secured cluster") {
		t.Errorf("without a cluster key: got %v", err)
	}

	c, err = normalised(config.Config{})
	must(t, err)
	must(t, c.CheckHTTPSWithoutKey())
}

func TestPrivateInstances(t *testing.T) {
	for addr, want := range map[string]bool{
		"127.0.0.1": true, "10.1.2.3": true, "172.16.0.1": true, "192.168.0.1": true, "100.64.0.1": true, "fd00::1": true, "::ffff:10.0.0.1": true,
		"192.0.2.1": false, "100.128.0.1": false, "172.32.0.1": false, "2001:db8::1": false, "0.0.0.0": false, "::": false, "db.example.com": false,
	} {
		c := config.Config{InstanceAddress: addr}
		if c.PrivateInstances() != want {
			t.Errorf("%s: want %t", addr, want)
		}

		c.AllowPublicInstances = true
		if !c.PrivateInstances() {
			t.Errorf("%s: --allow-public-instances has no effect", addr)
		}
	}
}

package config_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
)

func TestInstancesNeverRunAsRoot(t *testing.T) {
	for user, says := range map[string]string{
		"root": "never run as root", "0": "never run as root", "1000:0": "never run as root", "1000:root": "never run as root",
		"no-such-user": "not a known user or group", "1000:no-such-group": "not a known user or group", "-1": "not a known user or group",
		"4294967295": "not a known user or group", // the kernel takes it for "no change"
		":1000":      "not a known user or group",
	} {
		_, err := normalised(config.Config{InstanceUser: user})
		if fsm.KindOf(err) != fsm.Invalid || !strings.Contains(err.Error(), "--instance-user") || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: got %v, want %q", user, err, says)
		}
	}
}

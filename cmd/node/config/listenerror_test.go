package config_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
)

func TestListenErrorNamesTheRemedy(t *testing.T) {
	for cause, want := range map[error]string{syscall.EACCES: "CAP_NET_BIND_SERVICE", syscall.EADDRINUSE: "another node"} {
		err, _ := errors.AsType[*fsm.Error](config.ListenError("traffic address", "traffic-addr", ":443", cause))
		if !strings.Contains(err.Hint, want) {
			t.Errorf("for %v, the hint is %q", cause, err.Hint)
		}
	}
}

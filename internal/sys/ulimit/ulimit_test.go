package ulimit_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/sys/ulimit"
)

func TestParse(t *testing.T) {
	bounds, err := ulimit.Parse([]string{"nofile=-1", "memlock=0"})
	if err != nil || bounds.Clamp("nofile", 1<<30) != 1<<30 || bounds.Clamp("memlock", -1) != 0 || bounds.Clamp("rtprio", 99) != 0 {
		t.Errorf("got %v, %v", bounds, err)
	}

	for _, text := range []string{"", "files=1", "nofile", "nofile=many", "nofile=-2", "pids=0"} {
		if _, err := ulimit.Parse([]string{text}); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

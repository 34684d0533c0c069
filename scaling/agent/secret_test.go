package agent_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func TestASecretWithANULByteNamesItsRemedy(t *testing.T) {
	for value, want := range map[string]string{
		"\xff\xfep\x00w\x00": "looks like UTF-16, so it cannot be passed as variable PW; save it as UTF-8",
		"binary\x00":         "pass it as a file",
	} {
		inBubble(t, nil, func(w *world) {
			w.giveSecret(value)
			w.launch("i1")
			w.pass(time.Second)

			if row := w.want(t, "i1", fsm.Failed, fsm.Unknown); !strings.Contains(row.Reason, want) {
				t.Errorf("%q: the reason is %q", value, row.Reason)
			}
		})
	}
}

package turns_test

import (
	"context"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The loss of a machine can take both a key's leader and its owner.
func TestAFrameOutlastsALostAnswerAndThenAMissingOwner(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		s := w.open("a")
		lost := time.Now()
		w.loseAnswers(func(string) bool { return time.Since(lost) < 50*time.Millisecond })
		w.beforeRuns(func(context.Context, turn) error {
			if time.Since(lost) < 15*time.Second {
				return fsm.Errorf(fsm.Unavailable, "", "", "the key has no owner")
			}
			return nil
		})

		s.mustSay(publishes("1"))
		pass(time.Second)
		s.want("", "1")
	})
}

package turns_test

import (
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
)

func TestAFailedLookupOpensNoListenerAndListsNothing(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		_, refusal := w.tryOpen("n1", "a", `{"values": null, "read": {}}`)
		w.want(refusal, string(durablekeys.BadReply))
	})
	withWorld(t, func(_ *testing.T, w *world) {
		w.wantFailure(w.failureOf("a", `"index": "i", "prefix": null`), durablekeys.BadReply, "prefix is null")
	})
}

package upload_test

import (
	"io"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/upload"
)

func TestSavedTurnsAreKnownByTheirContent(t *testing.T) {
	const turn = `{"id": "6f1c0e4d", "time": "2030-01-31T12:00:00Z", "kind": "request"}`
	source := upload.Source{Path: writeFolder(t, map[string]string{
		"turn-6f1c0e4d.json": turn, "tests/turn-coupon.json": turn, "turn-0000abcd.json": "{",
		"data/turn-20240101.json": `{"player": 1}`, "data/turn-order.json": `[1, 2]`, "fixture.json": turn,
	})}

	got, want := pack(t, source), []string{"data/turn-20240101.json", "data/turn-order.json", "fixture.json"}
	if !slices.Equal(got.names, want) {
		t.Errorf("the upload has %q, want %q; refusal: %s", got.names, want, got.refusal)
	}

	described, err := upload.Describe(t.Context(), printerTo(io.Discard), source)
	must(t, err)
	if described.Digest != got.digest {
		t.Errorf("a dry run has the digest %s, and the upload %s", described.Digest, got.digest)
	}
}

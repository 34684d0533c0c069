package ui_test

import (
	"crypto/sha256"
	"fmt"
	"testing"
)

// Nodes that compress a file to different bytes must not give them one strong ETag: a client may join ranges of both.
func TestAnETagIsTheHashOfTheBytesThatAreSent(t *testing.T) {
	for _, coding := range []string{"identity", "gzip"} {
		w := get(t, "/ui/", "Accept-Encoding: "+coding)
		if got, want := w.Header().Get("ETag"), fmt.Sprintf(`"%.8x"`, sha256.Sum256(w.Body.Bytes())); got != want {
			t.Errorf("%s: the ETag is %s, want %s", coding, got, want)
		}
	}
}

package frames_test

import (
	"bytes"
	"slices"
	"testing"

	"golang.org/x/net/http2"

	"github.com/pacelinehq/paceline/routing/internal/frames"
)

func TestFramesAreFoundInAnyPieces(t *testing.T) {
	var wire bytes.Buffer
	fr := http2.NewFramer(&wire, nil)
	want := []uint32{1, 3, 5, 7}
	for k, size := range []int{0, 300, 0, 9} {
		if err := fr.WriteData(want[k], false, make([]byte, size)); err != nil {
			t.Fatal(err)
		}
	}

	for size := 1; size <= wire.Len(); size++ {
		if got := frames.FramesIn(slices.Collect(slices.Chunk(wire.Bytes(), size))); !slices.Equal(got, want) {
			t.Fatalf("in pieces of %d bytes: %v", size, got)
		}
	}
}

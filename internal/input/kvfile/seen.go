package kvfile

import (
	"errors"
	"fmt"
	"hash/maphash"

	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// MaxKeys is the number of keys that one input may have, unless it is a single export. Each takes up to 60 bytes in [seenKeys], so 1.5 GB at most.
const MaxKeys = 25_000_000

// ErrRepeatedKey is the cause of the error about a key that the input has twice.
var ErrRepeatedKey = errors.New("the input has a key twice")

// ErrTooManyKeys is the cause of the error about an input with more than [MaxKeys].
var ErrTooManyKeys = errors.New("the input has too many keys")

// seenKeys finds repeated keys. It keeps a hash of 128 bits, so that its size does not depend on the length of the keys.
type seenKeys struct {
	seeds [2]maphash.Seed
	lines map[[2]uint64]int
	limit int
}

func newSeenKeys() *seenKeys {
	return &seenKeys{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, lines: map[[2]uint64]int{}, limit: MaxKeys}
}

// add records an entry of the named input. It refuses a key that it has seen, and one that it could not remember,
// unless that is known to differ from all earlier keys.
func (s *seenKeys) add(input string, e Entry, isKnownUnique bool) error {
	hash := [2]uint64{maphash.String(s.seeds[0], e.Key), maphash.String(s.seeds[1], e.Key)}
	if line, isSeen := s.lines[hash]; isSeen {
		cause := fmt.Sprintf("the key %.60q is also in line %d", e.Key, line)
		return &textfile.Error{Name: input, Line: e.Line, Cause: cause, Remedy: "remove one of the two", Err: ErrRepeatedKey}
	}

	switch {
	case len(s.lines) < s.limit:
		s.lines[hash] = e.Line
	case !isKnownUnique:
		cause := fmt.Sprintf("the input has more than the limit of %d keys", s.limit)
		return &textfile.Error{Name: input, Line: e.Line, Cause: cause, Remedy: "import it in parts, or one export at a time", Err: ErrTooManyKeys}
	}
	return nil
}

package kvfile

import (
	"errors"
	"fmt"
	"hash/maphash"

	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// MaxKeys is the number of keys that one input may have. Each takes up to 60 bytes in [seenKeys], so 1.5 GB at most.
const MaxKeys = 25_000_000

// ErrRepeatedKey is the cause of the error about a key that the input has twice.
var ErrRepeatedKey = errors.New("the input has a key twice")

// seenKeys finds repeated keys. It keeps a hash of 128 bits, so that its size does not depend on the length of the keys.
type seenKeys struct {
	seeds [2]maphash.Seed
	lines map[[2]uint64]int
	limit int
}

func newSeenKeys() seenKeys {
	return seenKeys{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, lines: map[[2]uint64]int{}, limit: MaxKeys}
}

// add records an entry of the named input. It refuses a key that it has seen, and one that it could not remember.
func (s *seenKeys) add(input string, e Entry) error {
	hash := [2]uint64{maphash.String(s.seeds[0], e.Key), maphash.String(s.seeds[1], e.Key)}
	if line, isSeen := s.lines[hash]; isSeen {
		cause := fmt.Sprintf("the key %.60q is also in line %d", e.Key, line)
		return &textfile.Error{Name: input, Line: e.Line, Cause: cause, Remedy: "remove one of the two", Err: ErrRepeatedKey}
	}
	if len(s.lines) == s.limit {
		cause := fmt.Sprintf("the input has more than the limit of %d keys", s.limit)
		return &textfile.Error{Name: input, Line: e.Line, Cause: cause, Remedy: "import it in parts, such as those of `paceline kv export --prefix`"}
	}

	s.lines[hash] = e.Line
	return nil
}

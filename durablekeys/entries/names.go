package entries

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// The name of an entry begins with its kind, and has a hash tag that puts it into the slot of its key.
const (
	headKind    = "k"
	valueKind   = "v"
	alarmKind   = "a"
	floorKind   = "f"
	barrierKind = "b"

	// Those of turns, from feature level 15.
	receiptKind  = "r"
	receivedKind = "i"
	outboxKind   = "o"
	pairKind     = "p"
	messageKind  = "m"
	duePairKind  = "d"

	// Those of repairs, from feature level 15.
	laterValueKind = "w"
	cleanupKind    = "u"
	dueCleanupKind = "t"

	// That of a pause, from feature level 16.
	pauseKind = "h"

	// That of a [ReceiptClock], from feature level 17.
	clockKind = "y"
)

// HeadName returns the name of a key's head. Its shard has all entries of the key.
func HeadName(key string) string { return HeadPrefix(key) + "}" }

// HeadPrefix returns what the names of the heads begin with whose keys have a prefix.
func HeadPrefix(prefix string) string { return headKind + "{" + escape(prefix) }

// BarrierName returns a name in the shard of a head that never has a value. Deleting it is a write that changes nothing.
func BarrierName(head string) string { return barrierKind + tagOf(head) }

// tagOf returns the hash tag of a head's name, with its braces.
func tagOf(head string) string { return head[len(headKind):] }

// escape percent-encodes what would end a hash tag, and what is not UTF-8.
func escape(key string) string {
	if !strings.ContainsAny(key, "{}%") && utf8.ValidString(key) {
		return key
	}

	var b []byte
	for key != "" {
		r, size := utf8.DecodeRuneInString(key)
		if isInvalid := r == utf8.RuneError && size == 1; isInvalid || r == '{' || r == '}' || r == '%' {
			b = fmt.Appendf(b, "%%%02X", key[0])
		} else {
			b = append(b, key[:size]...)
		}
		key = key[size:]
	}
	return string(b)
}

// keyIn returns the key in the name of a head or an alarm.
func keyIn(name string) (key string, ok bool) {
	key, rest, ok := splitName(name)
	return key, ok && rest == ""
}

// splitName returns the key in the name of an entry, and what follows its hash tag.
func splitName(name string) (key, rest string, ok bool) {
	_, tag, _ := strings.Cut(name, "{")
	escaped, rest, isClosed := strings.Cut(tag, "}")
	key, err := url.PathUnescape(escaped)
	return key, rest, isClosed && err == nil && key != ""
}

// floorName returns the name of the floor of a tag's slot.
func floorName(tag string) string { return floorKind + slotTag(tag) }

// slotTag returns a hash tag that depends only on the slot of a name, and that belongs to that slot.
func slotTag(name string) string {
	return "{" + strconv.Itoa(int(slotTags()[sharding.Slot(name)])) + "}"
}

// slotTags has, for each slot, the lowest positive number whose decimal digits hash to it.
var slotTags = sync.OnceValue(func() *[fsm.HashSlots]uint32 {
	var tags [fsm.HashSlots]uint32
	for n, missing := 1, len(tags); missing > 0; n++ {
		if slot := sharding.Slot(strconv.Itoa(n)); tags[slot] == 0 {
			tags[slot] = uint32(n)
			missing--
		}
	}
	return &tags
})

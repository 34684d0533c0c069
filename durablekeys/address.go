package durablekeys

import (
	"encoding/base64"
	"net/url"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// What a program with durable keys gets. No client of the proxy can send a header that begins with Paceline-Shard.
const (
	// StateVariable is the address of the storage, and ServiceVariable the one at which a key calls another.
	StateVariable   = "PACELINE_STATE"
	ServiceVariable = "PACELINE_SERVICE"

	// StateHeader has the path of an [Address]. AlarmHeader marks the request of an alarm.
	StateHeader = "Paceline-Shard-State"
	AlarmHeader = "Paceline-Shard-Alarm"

	// TurnSecretVariable has the secret of an instance with turns, and each of its turns has it in TurnSecretHeader.
	TurnSecretVariable = "PACELINE_TURN_SECRET"
	TurnSecretHeader   = "Paceline-Shard-Secret"
)

// The paths in which the two variables end. They keep what a program appends from changing the host, as "@example.com"
// would: whoever reaches an instance's port can send it any header, and must not get its token.
const (
	StatePrefix   = "/state"
	ServicePrefix = "/service"
)

// Address names the storage of a key, for the time of one owner.
type Address struct {
	Key   string // need not be UTF-8
	Epoch uint64 // of the key's shard in the group's map
	// Alarm is the revision that set the alarm which is being delivered; 0 in any other request.
	Alarm uint64
}

// The beginnings of a path's last segment, which name the encoding of the key that follows. They also keep clients from
// resolving the keys "." and "..".
const (
	percentMark = "k-"
	base64Mark  = "b-"
)

// plainCharacters are those that no client encodes, decodes or trims.
const plainCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

// AppendPath appends the path of the address: "/EPOCH/k-KEY", with "EPOCH-ALARM" for an alarm.
//
// A key that has other than plain characters is "b-" and its base64url, because a client that encodes a "%" again would
// reach another key.
func (a Address) AppendPath(b []byte) []byte {
	b = strconv.AppendUint(append(b, '/'), a.Epoch, 10)
	if a.Alarm != 0 {
		b = strconv.AppendUint(append(b, '-'), a.Alarm, 10)
	}

	if isPlain(a.Key) {
		return append(append(b, "/"+percentMark...), a.Key...)
	}
	return base64.RawURLEncoding.AppendEncode(append(b, "/"+base64Mark...), []byte(a.Key))
}

func isPlain(key string) bool { return strings.TrimLeft(key, plainCharacters) == "" }

// ParsePath is the inverse of [Address.AppendPath]. It takes the path as it was sent, and decodes percent-encoding after "k-".
func ParsePath(path string) (Address, error) {
	rest, hasPrefix := strings.CutPrefix(path, "/")
	numbers, segment, _ := strings.Cut(rest, "/")
	epoch, alarm, hasAlarm := strings.Cut(numbers, "-")

	var a Address
	var hasKey bool
	var epochErr, alarmErr error
	a.Key, hasKey = parseKey(segment)
	a.Epoch, epochErr = strconv.ParseUint(epoch, 10, 64)
	if hasAlarm {
		a.Alarm, alarmErr = strconv.ParseUint(alarm, 10, 64)
	}

	if !hasPrefix || !hasKey || epochErr != nil || alarmErr != nil {
		return Address{}, fsm.Errorf(fsm.NotFound, "", "", "this is not the path of a key's storage").
			WithHint("append the request's header %s to $%s, unchanged", StateHeader, StateVariable)
	}
	return a, CheckKey(a.Key)
}

// parseKey returns the key in the last segment of a path.
func parseKey(segment string) (key string, ok bool) {
	if encoded, is := strings.CutPrefix(segment, base64Mark); is {
		decoded, err := base64.RawURLEncoding.Strict().DecodeString(encoded)
		return string(decoded), err == nil
	}

	escaped, hasMark := strings.CutPrefix(segment, percentMark)
	key, err := url.PathUnescape(escaped)
	return key, hasMark && err == nil && !strings.Contains(escaped, "/")
}

// CheckKey refuses a key that is too long to be stored.
func CheckKey(key string) error {
	if key == "" || len(key) > MaxKey {
		return fsm.Errorf(fsm.Invalid, "key", "", "has %d bytes; a durable key has 1 to %d", len(key), MaxKey)
	}
	return nil
}

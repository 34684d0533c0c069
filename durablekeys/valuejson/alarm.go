package valuejson

import (
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/internal/input/units"
)

// TimeLayout has the milliseconds of cluster time, so that a program that sends an alarm back does not move it.
const TimeLayout = "2006-01-02T15:04:05.000Z"

const alarmHint = `give a delay in seconds, a time such as "2027-01-03T10:00:00Z", or null to cancel it`

// ParseAlarm returns nil if the write leaves the alarm unchanged.
func ParseAlarm(value []byte) (*durablekeys.AlarmChange, error) {
	switch {
	case value == nil:
		return nil, nil
	case IsNull(value):
		return &durablekeys.AlarmChange{Cancel: true}, nil
	case value[0] == '"':
		return parseAlarmTime(value)
	}

	seconds, err := strconv.ParseFloat(string(value), 64)
	switch {
	case err != nil:
		return nil, invalid("the alarm %.64s is neither a delay nor a time", value).WithHint(alarmHint)
	case seconds > durablekeys.MaxDelay.Seconds(): // a Unix time, most likely
		return nil, invalid("the alarm's delay of %.64s seconds is more than ten years", value).WithHint(alarmHint)
	}
	return &durablekeys.AlarmChange{Delay: time.Duration(max(seconds, 0) * float64(time.Second))}, nil
}

// zeroTime begins what Go and .NET write for a time that was never set.
const zeroTime = "0001-01-01T00:00:00"

// parseAlarmTime returns nil for the zero time: a program that has read no alarm into a struct sends that back.
func parseAlarmTime(value []byte) (*durablekeys.AlarmChange, error) {
	text := Unquote(value)
	if strings.HasPrefix(strings.Replace(text, " ", "T", 1), zeroTime) {
		return nil, nil
	}

	at, isTime := units.ParseTime(text)
	switch {
	case !isTime:
		return nil, invalid("the alarm %.64s is not a time with a zone", value).WithHint(alarmHint)
	case at.IsZero(): // in another zone
		return nil, nil
	}
	return &durablekeys.AlarmChange{At: at}, nil
}

package kvfile_test

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/input/kvfile"
)

func TestRepeatedKeys(t *testing.T) {
	const tea = `{"key":"tea","value":"3"}`
	const export = `{"export":"begin"}` + tea + `{"export":"end","keys":1}`
	for name, lines := range map[string][]string{
		"another value":  {tea, `{"key":"tea","value":"4"}`},
		"the same value": {tea, tea},
		"in base64":      {tea, `{"keyBase64":"dGVh","value":"4"}`},
		"expired":        {`{"key":"tea","value":"2","expiresAt":"2001-01-01T00:00:00Z"}`, tea},
		"joined exports": {export, export},
	} {
		_, err := read(strings.NewReader(strings.Join(lines, "\n")))
		if !errors.Is(err, kvfile.ErrRepeatedKey) || !strings.HasPrefix(err.Error(), `f:2: the key "tea" is also in line 1;`) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTooManyKeysToCheck(t *testing.T) {
	const a, b, c = `{"key":"a","value":""}`, `{"key":"b","value":""}`, `{"key":"c","value":""}`
	const begin, end = `{"export":"begin"}`, `{"export":"end","keys":2}`
	for name, row := range map[string]struct {
		input     string
		isChecked bool
		want      error
	}{
		"without marks":          {input: a + b, want: kvfile.ErrTooManyKeys},
		"one export":             {input: begin + a + b + end, want: io.EOF},
		"a key before an export": {input: a + begin + b + end, want: kvfile.ErrTooManyKeys},
		"a key after an export":  {input: begin + a + b + end + b, want: kvfile.ErrTooManyKeys},
		"two exports":            {input: begin + a + b + end + begin + b + c + end, want: kvfile.ErrTooManyKeys},
		"checked before":         {input: a + b, isChecked: true, want: io.EOF},
	} {
		r := kvfile.NewReader(strings.NewReader(row.input), "f")
		r.LimitKeys(1)
		if row.isChecked {
			r.SkipRepeatCheck()
		}

		var err error
		for err == nil {
			_, err = r.Next()
		}
		if !errors.Is(err, row.want) {
			t.Errorf("%s: %v, want %v", name, err, row.want)
		}
	}
}

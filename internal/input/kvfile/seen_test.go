package kvfile_test

import (
	"errors"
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
	r := kvfile.NewReader(strings.NewReader(`{"key":"a","value":""} {"key":"b","value":""}`), "f")
	r.LimitKeys(1)
	if _, err := r.Next(); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Next(); err == nil || !strings.Contains(err.Error(), "import it in parts") {
		t.Errorf("the key beyond the limit: %v", err)
	}
}

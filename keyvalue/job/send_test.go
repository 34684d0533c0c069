package job_test

import (
	"encoding/json"
	"testing"

	"github.com/pacelinehq/paceline/keyvalue/job"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

func TestALineHoldsAnyKeyAndValue(t *testing.T) {
	for _, c := range []struct{ key, value, want string }{
		{"a", "text", `{"key":"a","value":"text"}`},
		{"a", "", `{"key":"a","value":""}`},
		{"a", "\xff", `{"key":"a","base64":"/w=="}`},
		{"a\xff", "text", `{"key":"a` + "\ufffd" + `","keyBase64":"Yf8=","value":"text"}`},
	} {
		got, err := json.Marshal(job.LineOf(&store.Entry{Key: c.key, Value: c.value}))
		if err != nil || string(got) != c.want {
			t.Errorf("%q=%q is sent as %s (%v), want %s", c.key, c.value, got, err, c.want)
		}
	}
}

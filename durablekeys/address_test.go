package durablekeys_test

import (
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
)

var awkwardKeys = []string{
	"42", ".", "..", "a.", "~", "a/b", "a/k-b", "a/b-YQ", "b-YQ", "a+b c", "a:b@c", "%2F", "?#", "\xff\xfe", "}{", strings.Repeat("é", durablekeys.MaxKey/2),
}

func TestAPathSurvivesAClient(t *testing.T) {
	const base = "http://127.0.0.1" + durablekeys.StatePrefix
	for _, key := range awkwardKeys {
		for _, want := range []durablekeys.Address{{Key: key, Epoch: 7}, {Key: key, Epoch: 7, Alarm: 3}} {
			sent, err := url.Parse(base + string(want.AppendPath(nil)))
			if err != nil {
				t.Fatal(err)
			}
			if got, err := durablekeys.ParsePath(strings.TrimPrefix(sent.ResolveReference(sent).EscapedPath(), durablekeys.StatePrefix)); got != want || err != nil {
				t.Errorf("%s: got %+v, %v", sent, got, err)
			}
		}
	}
}

func TestAPathHasNothingToEncodeOrNormalize(t *testing.T) {
	plain := regexp.MustCompile(`^/7-3/[\w-]+$`)
	for _, key := range awkwardKeys {
		if path := (durablekeys.Address{Key: key, Epoch: 7, Alarm: 3}).AppendPath(nil); !plain.Match(path) {
			t.Errorf("%.40q has the path %.40s", key, path)
		}
	}
}

// A program that outlives an upgrade may still have such a path.
func TestAPercentEncodedPathIsRead(t *testing.T) {
	if got, err := durablekeys.ParsePath("/7/k-two%20words"); got != (durablekeys.Address{Key: "two words", Epoch: 7}) || err != nil {
		t.Errorf("got %+v, %v", got, err)
	}
}

// Nodes of different releases write and read these paths.
func TestPathsKeepTheirForms(t *testing.T) {
	for _, c := range []struct{ key, path string }{
		{"two words", "/7/b-dHdvIHdvcmRz"},
		{"b-dHdvIHdvcmRz", "/7/k-b-dHdvIHdvcmRz"},
	} {
		want := durablekeys.Address{Key: c.key, Epoch: 7}
		if got := want.AppendPath(nil); string(got) != c.path {
			t.Errorf("%+v: got %s", c, got)
		}
		if got, err := durablekeys.ParsePath(c.path); got != want || err != nil {
			t.Errorf("%+v: got %+v, %v", c, got, err)
		}
	}
}

func TestBadPaths(t *testing.T) {
	tooLong := "/7/k-" + strings.Repeat("a", durablekeys.MaxKey+1)
	for _, path := range []string{"", "/", "7/k-a", "/7", "/7/a", "/7/k-", "/x/k-a", "/7-/k-a", "/7/k-a/b", "/7/k-%", "/7/b-", "/7/b-Y", "/7/b-YR", "/7/b-YQ/", "/7/x/k-a", tooLong} {
		if got, err := durablekeys.ParsePath(path); err == nil {
			t.Errorf("%.40q was read as %+v", path, got)
		}
	}
}

package history_test

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/history"
)

func TestCSVRoundTrip(t *testing.T) {
	const text = "time,size(desired),size(serving),cpu,peak(cpu),mean(cpu)\n2026-01-01T00:00:00Z,2,1.5,0.313,7,0\n2026-01-01T00:01:00Z,,,,,\n"
	s, err := history.ReadCSV(strings.NewReader("\ufeff" + text))
	var out strings.Builder
	if err != nil || s.WriteCSV(&out) != nil || out.String() != text {
		t.Errorf("got %q, %v", &out, err)
	}
}

// endless is rows without an end.
type endless struct{ second int }

func (e *endless) Read(p []byte) (int, error) {
	e.second++
	return copy(p, fmt.Sprint(e.second, ",1\n")), nil
}

func TestBadCSV(t *testing.T) {
	refused := func(r io.Reader, want string) {
		if _, err := history.ReadCSV(r); fsm.KindOf(err) != fsm.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	const head = "t_seconds,x\n0,1\n"
	for text, want := range map[string]string{
		"":                             "at least 2 rows",
		"day,x\n1,2\n":                 "no column of times",
		"t_seconds,peak(x)\n0,1\n":     `needs a column "x"`,
		"t_seconds,x,x\n0,1,1\n":       "appears twice",
		"time,x\ntoday,1\n":            "is not a time",
		head + "5,1\n5,2\n":            "line 4: it has the same time as line 3",
		head + "7200,1\n":              "at most 1h",
		head + "5,many\n":              "is not a number",
		head + "5,-1\n":                "is not a number",
		head + "5,1,2\n":               "line 3: \"2\" is in column 3",
		strings.Repeat(",", 1e5):       "the line is longer",
		strings.Repeat("\"\n\",", 1e4): "the CSV file",
	} {
		refused(strings.NewReader(text), want)
	}
	refused(io.MultiReader(strings.NewReader(head), &endless{}), "at most 500000 rows")
}

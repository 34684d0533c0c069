package loadcsv_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/input/loadcsv"
	"github.com/pacelinehq/paceline/internal/input/textfile/textfiletest"
)

// endless is a beginning, and then a piece for each number without an end.
type endless struct {
	pending string
	piece   func(k int) string
	pieces  int
	read    int
}

func (e *endless) Read(p []byte) (n int, _ error) {
	for n < len(p) {
		if e.pending == "" {
			e.pieces++
			e.pending = e.piece(e.pieces)
		}

		copied := copy(p[n:], e.pending)
		e.pending = e.pending[copied:]
		n += copied
	}
	e.read += n
	return n, nil
}

func repeat(text string) func(int) string {
	block := strings.Repeat(text, 1000)
	return func(int) string { return block }
}

func TestLimits(t *testing.T) {
	const begin, mib = "t_seconds,x\n0,1\n1,1\n", 1 << 20
	metrics := func(n int) (header string) {
		for k := range n {
			header += fmt.Sprint(",m", k)
		}
		return "t_seconds" + header + "\n"
	}
	rows := func(k int) string { return fmt.Sprint(k+1, ",1\n") }
	wide := strings.Repeat(",1", loadcsv.MaxMetrics) + "\n"

	for _, c := range []struct {
		name, begin     string
		piece           func(int) string
		want            string
		read, allocated int // at most, in MiB
	}{
		{"line", begin, repeat("9"), "line 4: the line is longer", 1, 2},
		{"cells", "", repeat(","), "line 1: the line is longer", 1, 2},
		{"cells across lines", begin, repeat("\"\n\","), "line 4: no row ends within", 1, 16},
		{"open quote", begin + `2,"`, repeat("1\n"), "line 4: no row ends within", 1, 8},
		{"empty lines", begin, repeat("\n"), "line 4: no row ends within", 1, 2},
		{"titles", "", repeat("title\n"), "in the first 100 rows", 1, 2},
		{"wide titles", "", repeat("time," + strings.Repeat(",", 6000) + "\n"), "line 1", 1, 64},
		{"columns", metrics(2000), rows, "at most 1024", 1, 2},
		{"metrics", metrics(65), rows, "at most 64", 1, 2},
		{"rows", begin, rows, "line 500002: at most 500000 rows", 6, 24},
		{"values", metrics(64), func(k int) string { return fmt.Sprint(k, wide) }, "at most 20618 rows", 4, 12},
		{"empty rows", begin, repeat(",\n"), "including those that are skipped", 5, 12},
		{"footer", begin, repeat("Total,1\n"), `line 4: "Total"`, 1, 2},
		{"bytes", begin, repeat("#" + strings.Repeat("x", 1000) + "\n"), "32 MiB", 33, 80},
	} {
		in := &endless{pending: c.begin, piece: c.piece}
		var err error
		used := textfiletest.Allocated(func() { _, err = loadcsv.Read(in, options{}) })

		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
		if in.read > c.read*mib || used > uint64(c.allocated*mib*raceFactor) {
			t.Errorf("%s: read %d KiB and allocated %d KiB", c.name, in.read>>10, used>>10)
		}
	}
}

func TestRowLimitIsExact(t *testing.T) {
	const most = 20_618 // with 64 metrics

	var text strings.Builder
	text.WriteString("t_seconds")
	for k := range loadcsv.MaxMetrics {
		fmt.Fprint(&text, ",m", k)
	}
	for k := range most {
		fmt.Fprintf(&text, "\n%d,1", k)
	}

	if _, err := loadcsv.Read(strings.NewReader(text.String()+"\n(20618 rows)"), options{}); err != nil {
		t.Error(err)
	}
	if _, err := loadcsv.Read(strings.NewReader(text.String()+"\n20618,1"), options{}); err == nil || !strings.Contains(err.Error(), "line 20620: at most") {
		t.Errorf("past the limit: %v", err)
	}
}

func TestHugeSpan(t *testing.T) {
	for _, far := range []string{"2026-06-01T00:00:00Z", "9999-12-31T00:00:00Z"} {
		var err error
		used := textfiletest.Allocated(func() {
			_, err = loadcsv.Read(strings.NewReader(lines(head+t0+",1|2026-05-01T14:00:01Z,1|"+far+",1")), options{})
		})
		if err == nil || !strings.Contains(err.Error(), "line 4: the times span more than 500000 steps") || used > 1<<20 {
			t.Errorf("%s: allocated %d bytes, and got %v", far, used, err)
		}
	}
}

// usualRows is two weeks of minutes.
const usualRows = 14 * 24 * 60

// slowForm returns a file that needs every step: newest first, with local times and open numbers.
func slowForm(rows int) string {
	var text strings.Builder
	text.WriteString("Zeit;requests\n")
	for k := range rows {
		at := time.Date(2026, 10, 20, 0, 0, k%2, 0, time.UTC).Add(-time.Duration(k) * time.Minute)
		fmt.Fprintf(&text, "%s;1.%03d\n", at.Format("02.01.2006 15:04:05"), k%1000)
	}
	return text.String()
}

func readSlowForm(t testing.TB, text string) {
	if _, err := loadcsv.Read(strings.NewReader(text), options{Decimal: "comma", TimeZone: "Europe/Berlin"}); err != nil {
		t.Fatal(err)
	}
}

func TestGrowthIsLinear(t *testing.T) {
	usual, large := slowForm(usualRows), slowForm(10*usualRows)
	small, big := textfiletest.Allocated(func() { readSlowForm(t, usual) }), textfiletest.Allocated(func() { readSlowForm(t, large) })
	if big > 13*small {
		t.Errorf("ten times the rows allocate %d bytes instead of %d", big, small)
	}
}

func BenchmarkRead(b *testing.B) {
	for _, rows := range []int{usualRows, 10 * usualRows} {
		b.Run(fmt.Sprint(rows), func(b *testing.B) {
			text := slowForm(rows)
			b.ReportAllocs()
			for b.Loop() {
				readSlowForm(b, text)
			}
		})
	}
}

// The strict form could not hold these times.
func TestTimesMovedOutOfRange(t *testing.T) {
	for name, c := range map[string]struct {
		first, second string
		options
	}{
		"by a zone":      {"0002-01-01 00:00", "0002-01-01 00:01", options{TimeZone: "Europe/Berlin"}},
		"by an offset":   {"0002-01-01T00:00:00+01:00", "0002-01-01T00:01:00+01:00", options{}},
		"by an interval": {"0002-01-01T00:00:00Z", "0002-01-01T01:00:00Z", options{Interval: "7m"}},
		"by rounding":    {"9999-12-31T23:59:00Z", "9999-12-31T23:59:59.9Z", options{}},
	} {
		_, err := loadcsv.Read(strings.NewReader("time,x\n"+c.first+",1\n"+c.second+",2\n"), c.options)
		if err == nil || !strings.Contains(err.Error(), "the years 2 to 9999") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

package loadcsv_test

import (
	"bytes"
	"errors"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/pacelinehq/paceline/internal/input/loadcsv"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// A file is refused with a remedy, or its strict form reads the same.
func FuzzRead(f *testing.F) {
	for k, text := range []string{
		datadog, head + t0 + ",1.5|" + t1 + ",NaN", "t_seconds;x;peak(x)|0;1,5;2|61;1.234;|120;3 K;4",
		"Id,m1|Label,a b|2026/10/25 02:00,1|2026/10/25 02:00,2|Total,3", "sep=;|Datum;Zeit;x|3/4/26;11:59 PM;1|4/4/26;0:00;2",
	} {
		f.Add([]byte(lines(text)), uint8(k))
	}

	all := []options{
		{Duplicates: "sum"}, {}, backtest, {TimeZone: "Europe/Berlin"}, {TimeZone: "America/New_York", DST: "skip", DateOrder: "mdy"},
		{Interval: "1m", Counts: true, Decimal: "comma"}, {Columns: []string{"x=2"}, Where: "3=a", TimeColumn: "1"},
	}
	f.Fuzz(func(t *testing.T, file []byte, choice uint8) {
		table, err := loadcsv.Read(bytes.NewReader(file), all[int(choice)%len(all)])
		if err != nil {
			bad, ok := errors.AsType[*textfile.Error](err)
			if (ok && bad.Remedy == "") || strings.ContainsFunc(err.Error(), unicode.IsControl) {
				t.Fatalf("bad message %q", err)
			}
			return
		}

		again, err := loadcsv.Read(bytes.NewReader(table.CSV()), options{})
		if err != nil {
			t.Fatalf("%v in\n%.500s", err, table.CSV())
		}
		if !bytes.Equal(again.CSV(), table.CSV()) {
			t.Fatalf("%.500s became %.500s", table.CSV(), again.CSV())
		}
	})
}

// Every finite number of Go keeps its value.
func FuzzNumber(f *testing.F) {
	for _, cell := range []string{"1.234", "1,234.5", "1 234,5", "1.5K req/s", "45%", "1e3", "0x1.8p3", "+.5", "5."} {
		f.Add(cell)
	}

	f.Fuzz(func(t *testing.T, cell string) {
		got, ok := loadcsv.ParseNumber(cell)
		want, err := strconv.ParseFloat(cell, 64)
		if err == nil && !math.IsNaN(want) && !math.IsInf(want, 0) && (!ok || got != want) {
			t.Fatalf("got %v, %v; want %v", got, ok, want)
		}
	})
}

// A time that was read is read the same in the usual form.
func FuzzTime(f *testing.F) {
	for _, cell := range []string{t0, "1777644000", "46143.5", "5/1/26 2:00 PM", "1. März 2026 14:00 Uhr", "Fri, 01 May 2026 14:00:00.5 +0200"} {
		f.Add(cell, uint8(0))
	}

	f.Fuzz(func(t *testing.T, cell string, order uint8) {
		at, ok := loadcsv.ParseTime(cell, []string{"", "dmy", "mdy", "ymd"}[order%4])
		if !ok || at.UTC().Year() < 0 || at.UTC().Year() > 9999 {
			return
		}

		again, ok := loadcsv.ParseTime(at.UTC().Format(time.DateTime+".999999999"), "")
		if !ok || !again.Equal(at) {
			t.Fatalf("%s became %s", at, again)
		}
	})
}

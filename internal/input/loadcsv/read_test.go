package loadcsv_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/input/loadcsv"
)

type options = loadcsv.Options

// backtest is how a backtest on requests reads a file.
var backtest = options{Metrics: []string{"requests"}, NeedMetric: true}

// lines turns "a|b" into two lines.
func lines(text string) string { return strings.ReplaceAll(text, "|", "\n") + "\n" }

func summary(t *loadcsv.Table) string {
	text := t.Start.UTC().Format("2006-01-02 15:04:05.999 ") + t.Step.String()
	for k, name := range t.Names {
		text += fmt.Sprint(" ", name, t.Columns[k])
	}
	return text
}

const (
	head  = "time,requests|"
	t0    = "2026-05-01T14:00:00Z"
	t1    = "2026-05-01T14:01:00Z"
	t2    = "2026-05-01T14:02:00Z"
	start = "2026-05-01 14:00:00 1m0s "
	plain = start + "requests[510 520]"
)

func TestRead(t *testing.T) {
	berlin := options{TimeZone: "Europe/Berlin"}
	for name, c := range map[string]struct {
		text       string
		options    options
		want, note string // without a note, there must be none
	}{
		"grafana for excel": {
			"sep=,\r|\"Time\",\"sum(rate(http_requests_total{job=\"\"web\"\"}[5m]))\"\r|2026-05-01 14:00:00,1.1 K\r|2026-05-01 14:01:00,undefined\r|2026-05-01 14:02:00,980",
			backtest, start + "requests[1100 NaN 980]", `such as "1.1 K" are rounded`,
		},
		"grafana, bare quotes": {`Time,rate(x{job="web"}[1m])|1777644000000,510|1777644060000,520`, backtest, plain, "was read as requests"},
		"grafana, units":       {"Time,cpu,requests|" + t0 + ",45%,1.25K req/s|" + t1 + ",4.5 %,2 Mil", options{}, start + "cpu[45 4.5] requests[1250 2e+06]", "rounded"},
		"grafana 6":            {"Series;Time;Value|web;" + t0 + ";510|web;" + t1 + ";520", backtest, plain, `3 "Value" was read as requests`},
		"cloudwatch": {
			"Id,m1|StatusCode,Complete|Messages,|Full label,AWS/ApplicationELB RequestCount|Label,RequestCount|2026/05/01 14:00:00,600|2026/05/01 14:01:00,90",
			options{Columns: []string{"requests=count"}}, start + "requests[600 90]", "add --counts",
		},
		"counts":  {"time,n|" + t0 + ",600|" + t1 + ",90", options{Counts: true}, start + "n[10 1.5]", ""},
		"datadog": {datadog, options{Columns: []string{"requests=value"}, Duplicates: "sum"}, plain, "merged 4 rows of 2 series"},
		"one series of several": {
			datadog, options{Columns: []string{"requests=value"}, Where: "group=host:b"}, start + "requests[10 20]", "",
		},
		"series in turns":   {"host,time,x|a," + t0 + ",1|b," + t1 + ",2", options{}, start + "x[1 2]", `--where "1=a"`},
		"pandas, index":     {",time,requests|0,2026-05-01 16:00:00+02:00,510.0|1,2026-05-01 16:01:00+02:00,520.0", options{}, plain, ""},
		"pandas, by time":   {",requests|2026-05-01 14:00:00,510|2026-05-01 14:01:00,520", options{}, plain, "read as UTC"},
		"psql":              {head + "2026-05-01 14:00:00+00,510|2026-05-01 14:01:00+00,520|(2 rows)", options{}, plain, `from line 4: "(2 rows)"`},
		"no header":         {"1777644000,510|1777644060,520", backtest, plain, "was read as requests"},
		"titles and units":  {"\"Load\" of web,|Exported," + t2 + "|,|Time (UTC),requests|,1/s|2026-05-01 14:00,510|2026-05-01 14:01,520|,|,", options{}, plain, ""},
		"joined files":      {head + t0 + ",510|# more|\ufeff" + head + t1 + ",520", options{}, plain, ""},
		"date and time":     {"Datum;Uhrzeit;requests|01.05.2026;16:00;510|01.05.2026;16:01;520", berlin, plain, "read as Europe/Berlin"},
		"any case":          {"TIME,Requests,Peak(Requests)|" + t0 + ",1,2|" + t1 + ",3,4", backtest, start + "requests[1 3] peak(requests)[2 4]", "was read as requests"},
		"case of each":      {"time,cpu,Queue|" + t0 + ",1,2|" + t1 + ",3,4", options{Metrics: []string{"cpu", "queue"}}, start + "cpu[1 3] queue[2 4]", "was read as queue"},
		"exact case first":  {"time,Requests,requests|" + t0 + ",1,2|" + t1 + ",3,4", backtest, start + "Requests[1 3] requests[2 4]", ""},
		"metric named date": {"time,date|" + t0 + ",1777644000|" + t1 + ",2", options{}, start + "date[1.777644e+09 2]", ""},
		"empty cell, tabs":  {"time\ta\tb|" + t0 + "\t\t1|" + t1 + "\t2\t3", options{}, start + "a[NaN 2] b[1 3]", ""},
		"short row":         {"time,a,b|" + t0 + ",1|" + t1 + ",2,3", options{}, start + "a[1 2] b[NaN 3]", "fewer cells"},
		"other headers":     {"time,x,Errors (%)|" + t0 + ",1,2|" + t1 + ",3,4", options{}, start + "x[1 3]", "--column METRIC=3"},
		"time column":       {"from,to,requests|" + t0 + "," + t1 + ",510|" + t1 + "," + t2 + ",520", options{TimeColumn: "from"}, plain, "skipped the columns"},

		"point between commas": {head + t0 + ",1.234|" + t1 + ",2", options{}, start + "requests[1.234 2]", `"1.234" on line 2 was read with a decimal point; if the point separates thousands, add --decimal comma`},
		"point is proven":      {head + t0 + ",1.234|" + t1 + ",2.5", options{}, start + "requests[1.234 2.5]", ""},
		"point of thousands":   {head + t0 + ",1.234|" + t1 + ",2", options{Decimal: "comma"}, start + "requests[1234 2]", ""},
		"column settles":       {"time;x|" + t0 + ";1.234|" + t1 + ";2,5", options{}, start + "x[1234 2.5]", ""},
		"file settles":         {"time;x;y|" + t0 + ";1,234;0,125|" + t1 + ";2;3", options{}, start + "x[1.234 2] y[0.125 3]", ""},
		"option settles":       {"time;x|" + t0 + ";1,234|" + t1 + ";2", options{Decimal: "point"}, start + "x[1234 2]", ""},
		"groups":               {"time;x;y|" + t0 + ";1\u202f234,5;1,23,456|" + t1 + ";1.234.567;1'234.5", options{}, start + "x[1234.5 1.234567e+06] y[123456 1234.5]", ""},

		"a later row settles":  {head + "5/12/2026 11:00 PM,1|5/13/2026 12:00 AM,2", options{}, "2026-05-12 23:00:00 1h0m0s requests[1 2]", "UTC"},
		"midnight settles":     {head + "03/04/2026 23:00,1|04/04/2026 00:00,2", options{}, "2026-04-03 23:00:00 1h0m0s requests[1 2]", "day first"},
		"midnight, months":     {head + "03/04/2026 23:00,1|03/05/2026 00:00,2", options{}, "2026-03-04 23:00:00 1h0m0s requests[1 2]", "month first"},
		"short year":           {head + "01.05.26 14:00,510|01.05.26 14:01,520", options{}, plain, "1 May 2026"},
		"month names":          {head + "\"May 1, 2026 @ 14:00:00.000\",510|ven. 1 mai 2026 14:01,520", options{}, plain, "UTC"},
		"javascript":           {head + "Fri May 01 2026 16:00:00 GMT+0200 (Central European Summer Time),510|2026-05-01 14:01:00 +0000 UTC,520", options{}, plain, ""},
		"spreadsheet days":     {head + "46143.5833333333,510|46143.5840277778,520", options{}, plain, "1 May 2026, 14:00:00"},
		"nanoseconds":          {head + "1777644000000000000,510|1777644060000000,520", options{}, plain, ""},
		"offset":               {head + "2026-05-01 09:00,510|2026-05-01 09:01,520", options{TimeZone: "-05:00"}, plain, "read as -05:00"},
		"offset after a space": {head + "2026-05-01 16:00 GMT +02:00,510|2026-05-01 17:01:00 +0300 +03,520", options{}, plain, ""},
		"option with a space":  {head + "2026-05-01 16:00,510|2026-05-01 16:01,520", options{TimeZone: "UTC +2"}, plain, "read as UTC +2"},
		"CET in summer":        {head + "2026-05-01 16:00,510|2026-05-01 16:01,520", options{TimeZone: "CET"}, plain, "read as CET"},
		"zone before a separator": {
			"Label;Load (web)|2026-05-01 16:00 +0200 CEST;510,5|2026-05-01 16:01 +0200 CEST;520,5", backtest, start + "requests[510.5 520.5]", "was read as requests",
		},
		"needless zone":     {head + t0 + ",510|" + t1 + ",520", berlin, plain, "has no effect"},
		"clocks go forward": {head + "2026-03-29 01:00,1|2026-03-29 03:00,2", berlin, "2026-03-29 00:00:00 1h0m0s requests[1 2]", "Berlin"},
		"clocks go back": {
			head + "2026-10-25 01:00,1|2026-10-25 02:00,2|2026-10-25 02:00,3|2026-10-25 03:00,4", berlin, "2026-10-24 23:00:00 1h0m0s requests[1 2 3 4]", "Berlin",
		},
		"the later one": {
			head + "2026-10-25 02:00,1|2026-10-25 02:01,2", options{TimeZone: "Europe/Berlin", DST: "later"}, "2026-10-25 01:00:00 1m0s requests[1 2]", "Berlin",
		},
		"neither one": {
			head + "2026-03-29 01:00,1|2026-03-29 02:00,9|2026-03-29 03:00,2", options{TimeZone: "Europe/Berlin", DST: "skip"}, "2026-03-29 00:00:00 1h0m0s requests[1 2]", "skipped 1 row",
		},

		"gap":          {head + t0 + ",1|2026-05-01T14:03:00Z,2|2026-05-01T14:04:00Z,3", options{}, start + "requests[1 NaN NaN 2 3]", "no row for 2 steps of 1m, first before line 3"},
		"jitter":       {head + "2026-05-01T14:00:01Z,1|2026-05-01T14:00:59Z,2|2026-05-01T14:02:00.4Z,3", options{}, start + "requests[1 2 3]", "at most 1s"},
		"repeated row": {head + t0 + ",510|" + t1 + ",520|" + t0 + ",510", options{}, plain, "--duplicates sum"},
		"last wins":    {head + t1 + ",1|" + t0 + ",510|" + t1 + ",520", options{Duplicates: "last"}, plain, "(last)"},
		"interval":     {"time,x,peak(x)|" + t0 + ",1,9|2026-05-01T14:00:07Z,3,5|" + t1 + ",4,4", options{Interval: "1m"}, start + "x[2 4] peak(x)[9 4]", ""},
	} {
		t.Run(name, func(t *testing.T) {
			table, err := loadcsv.Read(strings.NewReader(lines(c.text)), c.options)
			if err != nil {
				t.Fatal(err)
			}

			if got := summary(table); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
			notes := strings.Join(table.Notes, "\n")
			if !strings.Contains(notes, c.note) || (c.note == "" && notes != "") {
				t.Errorf("the notes are %q, want %q", notes, c.note)
			}
		})
	}
}

const datadog = "query,group,time,value|sum:hits{*},host:a," + t0 + ",500|sum:hits{*},host:a," + t1 + ",500|sum:hits{*},host:b," + t0 + ",10|sum:hits{*},host:b," + t1 + ",20"

func TestRefusals(t *testing.T) {
	berlin := options{TimeZone: "Europe/Berlin"}
	const two = "|" + t0 + ",1,2|" + t1 + ",3,4"

	for _, c := range []struct {
		text         string
		options      options
		cause, fixBy string
	}{
		{head + "03/04/2026 14:00,1|03/04/2026 14:01,2", options{}, ":2: \"03/04/2026 14:00\" may be 3 April or 4 March", "--date-order dmy"},
		{head + "03/04/2026 14:00,1|03/04/2026 14:01,2", options{Query: true}, "may be", "dateOrder=dmy"},
		{head + "13/04/2026 14:00,1|04/13/2026 14:01,2", options{}, ":3: \"04/13/2026 14:01\" has the month first", "alike"},
		{head + "13/04/2026 14:00,1|13/04/2026 14:01,2", options{DateOrder: "mdy"}, "does not fit --date-order mdy", "option"},
		{head + "30.02.2026 14:00,1|30.02.2026 14:01,2", options{}, "is not a time", "write it like"},
		{"time;x|" + t0 + ";987|" + t1 + ";1.234", options{}, `:3: "1.234" may have`, "--decimal comma"},
		{head + t0 + `,"1,234"|` + t1 + ",5", options{}, `:2: "1,234" may have`, "--decimal point"},
		{"time;x|" + t0 + ";1.5|" + t1 + ";2,5", options{}, `"1.5" on line 2`, "alike"},
		{"time;x|" + t0 + ";1.5|" + t1 + ";2", options{Decimal: "comma"}, "does not fit --decimal comma", "correct"},
		{head + t0 + ",510,5|" + t1 + ",2", options{}, `:2: "5" is in column 3`, "in quotes"},
		{"time,x,|" + t0 + ",510,5|" + t1 + ",2,", options{}, `:2: "5" is in column 3`, "in quotes"},
		{head + t0 + ",1|" + t1 + ",-1", options{}, `:3: "-1" in column 2 "requests" is not a number`, "empty"},
		{head + t0 + ",1|" + t1 + ",12 ms", options{}, "is not a number", "without units"},
		{head + t0 + ",1|" + t1 + ",1 23", options{}, "is not a number", ""},
		{head + t0 + ",1|" + t1 + ",+Inf", options{}, "is not a number", ""},
		{head + "2026-03-29 01:30,1|2026-03-29 02:30,2", berlin, ":3: 2026-03-29 02:30:00 does not exist", "--dst skip"},
		{head + "2026-10-25 01:30,1|2026-10-25 02:30,2", berlin, ":3: 2026-10-25 02:30:00 occurs twice", "--dst earlier"},
		{head + "2026-10-25 02:00,1|2026-10-25 02:00,2", options{}, ":3: it has the same time as line 2", "--time-zone"},
		{head + "2026-05-01 14:00 IST,1|2026-05-01 14:01 IST,2", options{}, "unknown or ambiguous", "--time-zone"},
		{head + t0 + ",1|2026-05-01 14:01,2", options{}, "has no time zone, unlike", "--time-zone UTC"},
		{head + t0 + ",1|" + t1 + ",2|" + t0 + ",3", options{}, ":4: it has the same time as line 2", "--duplicates first"},
		{datadog, backtest, `has both "host:a" and "host:b"`, `--where "2=host:a"`},
		{datadog, options{Where: "group=c"}, `no row has "c"`, `"host:a"`},
		{"time,a{x},a{y}" + two, backtest, `2 "a{x}", 3 "a{y}"`, "--column requests=2"},
		{"time,a{x},a{y}" + two, options{Columns: []string{"x=a"}}, "matches several columns", "number"},
		{"time,a{x},a{y}" + two, options{Columns: []string{"x=b"}}, "no column matches", `2 "a{x}"`},
		{"time,a{x},a{y}" + two, options{Columns: []string{"x=1"}}, "has the times", ""},
		{"time,cpu|" + t0 + ",1|" + t1 + ",2", backtest, "no column is named requests", "--column requests=2"},
		{"time,x,x" + two, options{}, "appears twice", "--column x=3"},
		{"time,x,peak(y)" + two, options{}, `needs a column "y"`, "--column y=3"},
		{"from,to,x|" + t0 + "," + t1 + ",1|" + t1 + "," + t2 + ",2", options{}, "several columns have times", "--time-column 1"},
		{head + "0,1|60,2", options{}, "since 1970", "t_seconds"},
		{head + "1.77764E+12,1|1.77764E+12,2", options{}, "has rounded", "original export"},
		{head + "2026-05-01,1|2026-05-01,2", options{}, "have no time of day", "format the column"},
		{head + "14:00,1|14:01,2", options{}, "has no date", ""},
		{head + t0 + ",1|Total,1|" + t1 + ",2", options{}, `:3: "Total" is not a time`, ""},
		{head + t0 + ",1|" + t1 + ",2|2026-05-01T14:0", options{}, ":4:", ""},
		{head + "2026-05-01T14:0,1|" + t1 + ",2|" + t2 + ",2", options{}, ":2:", ""},
		{"Title||" + head + t0 + ",1|" + t1 + ",\"2|" + t2 + ",3", options{}, ":5: a quote is misplaced", ""},
		{head + "2026-05-01,1|2026-05-02,2", options{}, "24h apart", "finer"},
		{"t_seconds,x|0,1|7,1|30,1|31,1|80,1|92,1", options{Decimal: "point"}, "no regular interval", "--interval 1m"},
		{"t_seconds,x|0,1|0.25,1|0.5,1", options{}, "no regular interval", "--interval"},
		{head + t0 + ",1|" + t1 + ",caf\xe9", options{}, ":3: the text is not UTF-8", ""},
		{head + t0 + ",1|" + t1 + ",\x1b[2J", options{}, `"\x1b[2J"`, ""},
		{`{"time": 1}`, options{}, "not CSV", ""},
		{"", options{}, "at least 2 rows", ""},
		{head, options{TimeZone: "Mars/Olympus"}, "invalid --time-zone", "Europe/Berlin"},
		{head, options{TimeZone: "local", Query: true}, "invalid timeZone=", ""},
		{head, options{Interval: "2h"}, "invalid --interval", "1h"},
		{head, options{Duplicates: "all"}, "invalid --duplicates", "first, last"},
	} {
		c.options.Name = "load.csv"
		_, err := loadcsv.Read(strings.NewReader(lines(c.text)), c.options)
		if err == nil || !strings.Contains(err.Error(), c.cause) || !strings.Contains(err.Error(), c.fixBy) {
			t.Errorf("%q:\ngot  %v\nwant %s … %s", c.text, err, c.cause, c.fixBy)
		}
	}
}

// A script that sleeps a minute between samples drifts off any grid.
func TestDrift(t *testing.T) {
	text := "time,requests\n"
	for k := range 1000 {
		text += fmt.Sprintf("%d,7\n", 1777644000000+k*60_400)
	}

	table, err := loadcsv.Read(strings.NewReader(text), options{})
	if err != nil {
		t.Fatal(err)
	}
	if table.Step != time.Minute || len(table.Columns[0]) != 1007 {
		t.Errorf("got %d steps of %s, want 1007 of 1m", len(table.Columns[0]), table.Step)
	}
}

// A dashboard adds a last row at the time of the export. With a shorter step, counts would become rates that are too high.
func TestStrayRow(t *testing.T) {
	text := "t_seconds,requests\n"
	for k := range 60 {
		text += fmt.Sprintf("%d,600\n", k*60)
	}

	for late := 1; late < 60; late++ {
		table, err := loadcsv.Read(strings.NewReader(text+fmt.Sprint(59*60+late, ",1")), options{Counts: true})
		if err != nil {
			t.Fatal(err)
		}
		if table.Step != time.Minute || table.Columns[0][0] != 10 {
			t.Errorf("%d s late: got a rate of %v in steps of %s, want 10 in 1m", late, table.Columns[0][0], table.Step)
		}
	}
}

package loadcsv

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/pacelinehq/paceline/fsm"
)

// chooseColumns decides what each column is.
func (r *reader) chooseColumns(l *layout) (*rows, error) {
	t := &rows{reader: r, layout: l, clockColumn: -1, whereColumn: -1}
	if err := t.chooseTime(); err != nil {
		return nil, err
	}

	if r.Where != "" {
		name, text, _ := strings.Cut(r.Where, "=")
		c, err := t.find(name)
		if err != nil {
			return nil, err
		}
		t.whereColumn, t.whereText = c, strings.TrimSpace(text)
	}

	var numeric []int
	for c := range l.header.cells {
		switch {
		case c == t.timeColumn || c == t.clockColumn || c == t.whereColumn:
		case t.isText(c):
			t.labels = append(t.labels, c)
		case l.header.cells[c] != "" || (l.header.line == 0 && t.inSample(c, isNumber)):
			numeric = append(numeric, c)
		}
	}

	choose := func() error { return t.chooseByHeader(numeric) }
	if len(r.Columns) > 0 {
		choose = t.chooseByOption
	}
	if err := choose(); err != nil {
		return nil, err
	}
	return t, t.checkNames()
}

func (t *rows) inSample(c int, is func(string) bool) bool {
	return slices.ContainsFunc(t.sample, func(r record) bool { return is(r.cell(c)) })
}

// isText is true of a column of labels. One that is called like a wanted metric is never text, so that its error names a value.
func (t *rows) isText(c int) bool {
	wanted := slices.ContainsFunc(t.Metrics, func(m string) bool { return strings.EqualFold(m, t.header.cells[c]) })
	isWord := func(cell string) bool { return !isMissing(cell) }
	return !wanted && len(t.header.cells) > 2 && t.inSample(c, isWord) && !t.inSample(c, isNumber)
}

var timeName = regexp.MustCompile(`^(date|time|datetime|dateandtime|timestamp|timebucket|ts|epoch|unix|unixtime|unixtimestamp|` +
	`datum|zeit|uhrzeit|datumzeit|datumuhrzeit|zeitstempel|zeitpunkt|heure|temps|dateheure|dateetheure|horodatage|tseconds)(utc|gmt|local|s|ms|epoch)?$`)

// letters returns a header in lower case, without spaces and punctuation.
func letters(header string) string {
	return strings.Map(func(c rune) rune {
		if unicode.IsLetter(c) || unicode.IsDigit(c) {
			return unicode.ToLower(c)
		}
		return -1
	}, header)
}

func isTimeName(header string) bool { return len(header) < 32 && timeName.MatchString(letters(header)) }

// chooseTime finds the column of times, or one of dates and one of times of day.
func (t *rows) chooseTime() error {
	var named, dated, clocks []int
	for c, name := range t.header.cells {
		first := t.sample[0].cell(c)
		if isTimeName(name) {
			named = append(named, c)
		}

		switch {
		case isClock(first):
			clocks = append(clocks, c)
		case isTime(first) && (isTimeName(name) || !isNumber(first)):
			dated = append(dated, c)
		}
	}

	first := letters(t.header.cells[0])
	switch {
	case t.TimeColumn != "":
		c, err := t.find(t.TimeColumn)
		if err != nil {
			return err
		}
		t.timeColumn = c
	case first == "tseconds" || (first == "time" && slices.Contains(dated, 0)):
		t.timeColumn = 0
	case len(dated) > 1:
		return t.fail(t.header.line, "several columns have times: "+t.list(dated), "choose one with "+t.option("time-column", strconv.Itoa(dated[0]+1)))
	case len(dated) == 1:
		t.timeColumn = dated[0]
	case len(named) > 0:
		t.timeColumn = named[0]
	default:
		t.timeColumn = max(0, slices.IndexFunc(t.sample[0].cells[:min(len(t.header.cells), len(t.sample[0].cells))], isTime))
	}

	t.relative = letters(t.header.cells[t.timeColumn]) == "tseconds"
	date := t.sample[0].cell(t.timeColumn)
	if len(clocks) == 0 || isNumber(date) || strings.Contains(date, ":") {
		return nil
	}
	if len(clocks) > 1 {
		return t.fail(t.header.line, "several columns have times of day: "+t.list(clocks), "remove all but one")
	}
	t.clockColumn = clocks[0]
	return nil
}

// find returns the column that a user means: by its header, its position, or a part of its header.
func (t *rows) find(name string) (int, error) {
	name = strings.TrimSpace(name)
	position, _ := strconv.Atoi(name) // 0 if it is none

	var all []int
	for c := range t.header.cells {
		all = append(all, c)
	}

	for _, differs := range []func(c int) bool{
		func(c int) bool { return t.header.cells[c] != name },
		func(c int) bool { return c+1 != position },
		func(c int) bool { return !strings.EqualFold(t.header.cells[c], name) },
		func(c int) bool { return !strings.Contains(strings.ToLower(t.header.cells[c]), strings.ToLower(name)) },
	} {
		found := slices.DeleteFunc(slices.Clone(all), differs)
		if len(found) == 1 {
			return found[0], nil
		}
		if len(found) > 1 {
			return 0, t.fail(t.header.line, quote(name)+" matches several columns: "+t.list(found), "use the number of one")
		}
	}
	return 0, t.fail(t.header.line, "no column matches "+quote(name), "use the header or the number of one of "+t.list(all))
}

// list names columns by position and header.
func (t *rows) list(columns []int) string {
	const most = 10

	var names []string
	for _, c := range columns[:min(len(columns), most)] {
		names = append(names, fmt.Sprintf("%d %s", c+1, quote(t.header.cells[c])))
	}
	if len(columns) > most {
		names = append(names, fmt.Sprintf("and %d more", len(columns)-most))
	}
	return strings.Join(names, ", ")
}

func (t *rows) chooseByOption() error {
	if len(t.Columns) > MaxColumns {
		return t.badOption("column", t.Columns[MaxColumns], "choose fewer columns")
	}

	for _, choice := range t.Columns {
		name, header, renamed := strings.Cut(choice, "=")
		if !renamed {
			header = name
		}
		if !isColumnName(name) {
			return t.badOption("column", choice, "write METRIC=COLUMN, such as requests=2")
		}

		c, err := t.find(header)
		if err != nil {
			return err
		}
		if c == t.timeColumn || c == t.clockColumn {
			return t.badOption("column", choice, "that column has the times; columns count from 1")
		}

		t.columns = append(t.columns, &column{index: c, name: name})
		t.labels = slices.DeleteFunc(t.labels, func(label int) bool { return label == c })
	}
	return nil
}

// chooseByHeader takes the columns whose headers are names of metrics.
func (t *rows) chooseByHeader(numeric []int) error {
	var unnamed []int
	for _, c := range numeric {
		name := t.nameOf(c)
		if isColumnName(name) {
			t.columns = append(t.columns, &column{index: c, name: name})
		} else {
			unnamed = append(unnamed, c)
		}
	}

	if !t.NeedMetric || !t.hasWanted() {
		t.matchCase()
	}

	example := "requests"
	if len(t.Metrics) > 0 {
		example = t.Metrics[0]
	}

	lacksMetric := t.NeedMetric && !t.hasWanted()
	switch {
	case len(numeric) == 0:
		return t.fail(t.sample[0].line, "no column has numbers", "export the values without formatting, or choose a column with "+t.option("column", example+"=COLUMN"))
	case lacksMetric && len(numeric) == 1 && (len(unnamed) == 1 || strings.EqualFold(t.columns[0].name, "value")):
		t.columns = []*column{{index: numeric[0], name: example}}
		t.note("column %s was read as %s", t.list(numeric), example)
	case lacksMetric || len(t.columns) == 0:
		cause := "no header is the name of a metric"
		if lacksMetric {
			cause = "no column is named " + strings.Join(t.Metrics, " or ")
		}
		return t.fail(t.header.line, cause+"; the columns of numbers are "+t.list(numeric), "choose one, such as with "+t.option("column", fmt.Sprintf("%s=%d", example, numeric[0]+1)))
	case len(unnamed) > 0:
		t.note("skipped the columns whose headers are not names of metrics: %s; to read one, add %s", t.list(unnamed), t.option("column", fmt.Sprintf("METRIC=%d", unnamed[0]+1)))
	}
	return nil
}

// nameOf returns a header with the words size, peak and mean in lower case.
func (t *rows) nameOf(c int) string {
	name := t.header.cells[c]
	if t.relative && c == 1 && strings.EqualFold(name, "requests_per_second") {
		return "requests"
	}
	if isSize(strings.ToLower(name)) {
		return strings.ToLower(name)
	}
	if word, rest, ok := strings.Cut(name, "("); ok {
		return strings.ToLower(word) + "(" + rest
	}
	return name
}

func (t *rows) hasWanted() bool {
	return slices.ContainsFunc(t.columns, func(c *column) bool { return slices.Contains(t.Metrics, c.name) })
}

// matchCase renames Requests to requests if that is wanted.
func (t *rows) matchCase() {
	exact := t.names()
	for _, c := range t.columns {
		metric := metricOf(c.name)
		k := slices.IndexFunc(t.Metrics, func(m string) bool { return strings.EqualFold(m, metric) })
		if k < 0 || slices.Contains(t.Metrics, metric) || slices.Contains(exact, t.Metrics[k]) {
			continue
		}

		if c.name == metric {
			t.note("column %s was read as %s", t.list([]int{c.index}), t.Metrics[k])
			c.name = t.Metrics[k]
		} else {
			c.name = strings.Replace(c.name, "("+metric, "("+t.Metrics[k], 1)
		}
	}
}

// checkNames refuses a name that two columns have, and a peak or mean without its metric. It sets the limit of rows.
func (t *rows) checkNames() error {
	names := t.names()
	metrics := metricsOf(names)
	if len(metrics) > MaxMetrics {
		return t.fail(t.header.line, fmt.Sprintf("it has %d metrics; at most %d are allowed", len(metrics), MaxMetrics), "choose some with "+t.option("column", "METRIC"))
	}

	for k, name := range names {
		if slices.Contains(names[:k], name) {
			return t.fail(t.header.line, "column "+quote(name)+" appears twice", "choose one with "+t.option("column", fmt.Sprintf("%s=%d", metricOf(name), t.columns[k].index+1)))
		}
		if !isSize(name) && !slices.Contains(metrics, metricOf(name)) {
			return t.fail(t.header.line, "column "+quote(name)+" needs a column "+quote(metricOf(name)), "add it, or read this one as the metric with "+t.option("column", fmt.Sprintf("%s=%d", metricOf(name), t.columns[k].index+1)))
		}
	}

	t.maxRows = min(MaxRows, maxValues/(2+3*len(metrics)))
	return nil
}

func (t *rows) names() (names []string) {
	for _, c := range t.columns {
		names = append(names, c.name)
	}
	return names
}

func isSize(name string) bool { return name == "size(desired)" || name == "size(serving)" }

func isColumnName(name string) bool { return isSize(name) || fsm.ValidMetric(metricOf(name)) }

// metricOf returns x for x, peak(x) and mean(x).
func metricOf(name string) string {
	if (strings.HasPrefix(name, "peak(") || strings.HasPrefix(name, "mean(")) && strings.HasSuffix(name, ")") {
		return name[len("peak(") : len(name)-1]
	}
	return name
}

func metricsOf(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !fsm.ValidMetric(name) })
}

package main

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
)

// aggregate says how the values of several repetitions become one.
type aggregate string

const (
	median aggregate = "median"
	worst  aggregate = "max"
	sum    aggregate = "sum"
)

func (a aggregate) of(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	switch a {
	case worst:
		return sorted[len(sorted)-1]
	case sum:
		total := 0.0
		for _, v := range values {
			total += v
		}
		return total
	default:
		mid := len(sorted) / 2
		if len(sorted)%2 == 0 {
			return (sorted[mid-1] + sorted[mid]) / 2
		}
		return sorted[mid]
	}
}

// key names one thing that is measured of every system.
type key struct {
	section, name, unit string
	how                 aggregate
}

// Row is one measured thing, as the JSON file holds it.
type Row struct {
	Section   string               `json:"section"`
	Name      string               `json:"name"`
	Unit      string               `json:"unit,omitempty"`
	Aggregate aggregate            `json:"aggregate"`
	Values    map[string][]float64 `json:"values"`
	Result    map[string]float64   `json:"result"`
	// Ratio is Paceline's result over the peer's, where both are above zero.
	Ratio float64 `json:"ratio,omitempty"`
}

// Environment says where and how the figures were measured.
type Environment struct {
	Time    string            `json:"time"`
	Command string            `json:"command"`
	CPUs    int               `json:"cpus"`
	Kernel  string            `json:"kernel"`
	Go      string            `json:"go"`
	FsyncMs float64           `json:"fsyncMedianMs,omitempty"`
	Systems map[string]string `json:"systems"`
	// Load is the machine's load average when the run began: what others did.
	Load string `json:"loadAverage,omitempty"`
}

// report collects values in the order in which they first come.
type report struct {
	env    Environment
	peer   string // what Paceline is compared with, if anything
	keys   []key
	values map[key]map[string][]float64
	notes  []string // what the figures do not show
}

func newReport() *report {
	return &report{peer: peer, values: map[key]map[string][]float64{}}
}

func (r *report) add(system string, k key, v float64) {
	if r.values[k] == nil {
		r.keys = append(r.keys, k)
		r.values[k] = map[string][]float64{}
	}
	r.values[k][system] = append(r.values[k][system], v)
}

// rows sums up every key.
func (r *report) rows() []Row {
	rows := make([]Row, len(r.keys))
	for n, k := range r.keys {
		rows[n] = r.row(k)
	}
	return rows
}

func (r *report) row(k key) Row {
	row := Row{
		Section: k.section, Name: k.name, Unit: k.unit, Aggregate: k.how,
		Values: map[string][]float64{}, Result: map[string]float64{},
	}
	for system, values := range r.values[k] {
		row.Values[system], row.Result[system] = values, k.how.of(values)
	}
	mine, haveOurs := row.Result[ours]
	theirs, havePeer := row.Result[r.peer]
	if haveOurs && havePeer && mine > 0 && theirs > 0 {
		row.Ratio = mine / theirs
	}
	return row
}

// print writes the table.
func (r *report) print(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	peerColumns := func(value, ratio string) string {
		if r.peer == "" {
			return ""
		}
		return value + "\t" + ratio + "\t"
	}
	_, _ = fmt.Fprintf(t, "section\twhat\tunit\tpaceline\t%s\n", peerColumns(r.peer, "ratio"))
	for _, row := range r.rows() {
		ratio := "-"
		if row.Ratio > 0 {
			ratio = fmt.Sprintf("%.2f", row.Ratio)
		}
		_, _ = fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", row.Section, row.Name, row.Unit,
			figure(row.Result, ours), peerColumns(figure(row.Result, r.peer), ratio))
	}
	for _, note := range r.notes {
		_, _ = fmt.Fprintln(t, "note:", note)
	}
	return t.Flush()
}

// figure writes a result with about three significant digits.
func figure(results map[string]float64, system string) string {
	v, ok := results[system]
	switch {
	case !ok:
		return "-"
	case v >= 100 || v == float64(int(v)):
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	default:
		return fmt.Sprintf("%.2f", v)
	}
}

// save writes the JSON file, whole or not at all.
func (r *report) save(name string) error {
	return saveJSON(name, struct {
		Environment Environment `json:"environment"`
		Rows        []Row       `json:"rows"`
		Notes       []string    `json:"notes,omitempty"`
	}{r.env, r.rows(), r.notes})
}

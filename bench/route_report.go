package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"text/tabwriter"
)

// RouteRow is one measured thing of the comparison of proxies.
type RouteRow struct {
	Section   string               `json:"section"`
	Name      string               `json:"name"`
	Unit      string               `json:"unit,omitempty"`
	Aggregate aggregate            `json:"aggregate"`
	Values    map[string][]float64 `json:"values"`
	Result    map[string]float64   `json:"result"`
	// Ratio is each system's result over HAProxy's, where both are above zero.
	Ratio map[string]float64 `json:"ratioToHAProxy,omitempty"`
	// Change is Paceline's result over the baseline's, where both are above zero.
	Change float64 `json:"ratioToBaseline,omitempty"`
}

// routeRows sums up every key.
func routeRows(r *report) []RouteRow {
	rows := make([]RouteRow, 0, len(r.keys))
	for _, k := range r.keys {
		row := RouteRow{
			Section: k.section, Name: k.name, Unit: k.unit, Aggregate: k.how,
			Values: r.values[k], Result: map[string]float64{}, Ratio: map[string]float64{},
		}
		for system, values := range r.values[k] {
			row.Result[system] = k.how.of(values)
		}
		for system, v := range row.Result {
			if base := row.Result[peerHAProxy]; v > 0 && base > 0 {
				row.Ratio[system] = v / base
			}
		}
		if base := row.Result[baseline]; base > 0 {
			row.Change = row.Result[ours] / base
		}
		rows = append(rows, row)
	}
	return rows
}

// printRoutes writes the table: each result with its ratio to HAProxy's, and Paceline's to the baseline's.
func printRoutes(w io.Writer, o *routeOptions, r *report) error {
	columns := []string{ours, baseline, peerHAProxy, peerNginx, peerCaddy}
	columns = slices.DeleteFunc(columns, func(c string) bool { return r.env.Systems[c] == "" })
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprint(t, "section\twhat\tunit\t")
	for _, c := range columns {
		_, _ = fmt.Fprintf(t, "%s\t", c)
	}
	_, _ = fmt.Fprintln(t)
	for _, row := range routeRows(r) {
		_, _ = fmt.Fprintf(t, "%s\t%s\t%s\t", row.Section, row.Name, row.Unit)
		for _, c := range columns {
			cell := figure(row.Result, c)
			if ratio, ok := row.Ratio[c]; ok && c != peerHAProxy && row.Unit != "" {
				cell += fmt.Sprintf(" (%.2f×)", ratio)
			}
			_, _ = fmt.Fprintf(t, "%s\t", cell)
		}
		if row.Change > 0 && row.Unit != "" {
			_, _ = fmt.Fprintf(t, "%.2f× the baseline", row.Change)
		}
		_, _ = fmt.Fprintln(t)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, n := range o.notes {
		if _, err := fmt.Fprintln(w, "not measured:", n); err != nil {
			return err
		}
	}
	return nil
}

// saveRoutes writes the JSON file, whole or not at all.
func saveRoutes(o *routeOptions, r *report) error {
	return saveJSON(o.out, struct {
		Environment Environment `json:"environment"`
		NotMeasured []string    `json:"notMeasured,omitempty"`
		Rows        []RouteRow  `json:"rows"`
	}{r.env, o.notes, routeRows(r)})
}

// saveJSON writes a file of results, whole or not at all.
func saveJSON(name string, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(name+".tmp", append(text, '\n'), 0o644); err != nil {
		return err
	}
	return os.Rename(name+".tmp", name)
}

package manual

import (
	"bytes"
	"fmt"
	"go/ast"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
)

// metric is a Prometheus metric family.
type metric struct {
	name, help string
	labels     []string
	histogram  bool
}

func (m metric) typ() string {
	switch {
	case m.histogram:
		return "histogram"
	case strings.HasSuffix(m.name, "_total"):
		return "counter"
	}
	return "gauge"
}

// metricHelper describes a function whose first arguments are the end of a metric's name, and its help.
type metricHelper struct {
	prefix     string
	labels     []string // that the helper adds itself
	labelArgs  int      // how many of the following arguments are labels; -1 for all
	histograms bool     // a name that ends in _seconds or _commands is a histogram
}

// metricHelpers has the helpers by directory and function. A metric with a literal name needs no entry.
// e2e.TestMetricsReference compares the result with a running node.
var metricHelpers = map[string]metricHelper{
	"cluster.metricOpts":                 {prefix: "paceline_cluster_"},
	"cluster.counter":                    {prefix: "paceline_cluster_"},
	"cluster.gauge":                      {prefix: "paceline_cluster_"},
	"cluster.histogram":                  {prefix: "paceline_cluster_", histograms: true},
	"scaling.counter":                    {prefix: "paceline_scaling_"},
	"scaling.vec":                        {prefix: "paceline_scaling_", labelArgs: 1},
	"scaling/agent.opts":                 {prefix: "paceline_agent_"},
	"routing/proxy.desc":                 {prefix: "paceline_proxy_", labelArgs: -1, histograms: true},
	"httpapi/internal/sessionapi.series": {prefix: "paceline_sessions", labels: []string{"group"}},
}

// metrics renders a table of the metrics for each subsystem.
func metrics(src *source) (string, error) {
	dirs, err := instrumented(src.repo)
	if err != nil {
		return "", err
	}
	found := map[string]metric{}
	for dir := range dirs {
		if err := findMetrics(src, dir, found); err != nil {
			return "", err
		}
	}

	tables := map[string]*table{}
	for _, name := range slices.Sorted(maps.Keys(found)) {
		subsystem := strings.Split(name, "_")[1]
		if tables[subsystem] == nil {
			tables[subsystem] = newTable("metric", "type", "labels", "description")
		}
		m := found[name]
		tables[subsystem].row(code(name), m.typ(), strings.Join(slices.Sorted(slices.Values(m.labels)), ", "), prose(m.help))
	}

	var page strings.Builder
	for _, subsystem := range slices.Sorted(maps.Keys(tables)) {
		fmt.Fprintf(&page, "## paceline_%s\n\n%s\n", subsystem, tables[subsystem])
	}
	return page.String(), nil
}

// instrumented returns the directories of the packages that import the Prometheus client.
func instrumented(repo fs.FS) (map[string]bool, error) {
	dirs := map[string]bool{}
	err := fs.WalkDir(repo, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if d.IsDir() && (d.Name() == "testdata" || strings.HasPrefix(d.Name(), ".")) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}

		raw, err := fs.ReadFile(repo, name)
		if bytes.Contains(raw, []byte("\"github.com/prometheus/client_golang/")) {
			dirs[path.Dir(name)] = true
		}
		return err
	})
	return dirs, err
}

// findMetrics adds the metrics that the package in dir defines to found.
func findMetrics(src *source, dir string, found map[string]metric) error {
	files, err := src.files(dir)
	for _, file := range files {
		finder := metricFinder{dir: dir, lists: stringLists(file)}
		ast.Inspect(file, func(n ast.Node) bool {
			m, ok := finder.definition(n)
			if ok {
				found[m.name] = m
			}
			return !ok
		})
	}
	return err
}

// metricFinder recognizes the definitions of metrics in one file.
type metricFinder struct {
	dir   string
	lists map[string][]string // variables that may hold label names
}

// definition returns the metric that n defines, if any.
func (f metricFinder) definition(n ast.Node) (metric, bool) {
	switch n := n.(type) {
	case *ast.CompositeLit:
		return fromOpts(n)
	case *ast.CallExpr:
		return f.fromCall(n)
	}
	return metric{}, false
}

// fromOpts reads a literal such as prometheus.GaugeOpts{Name: "paceline_…"}.
func fromOpts(lit *ast.CompositeLit) (metric, bool) {
	if !strings.HasSuffix(lastName(lit.Type), "Opts") {
		return metric{}, false
	}

	m := metric{histogram: lastName(lit.Type) == "HistogramOpts"}
	for _, element := range lit.Elts {
		pair, ok := element.(*ast.KeyValueExpr)
		if !ok {
			continue
		}
		switch lastName(pair.Key) {
		case "Name":
			m.name, _ = stringOf(pair.Value)
		case "Help":
			m.help, _ = stringOf(pair.Value)
		case "ConstLabels":
			m.labels = stringsIn(pair.Value)
		}
	}
	return m, strings.HasPrefix(m.name, "paceline_")
}

// fromCall reads a call of a helper, of prometheus.NewDesc, or of a constructor such as NewCounterVec.
func (f metricFinder) fromCall(call *ast.CallExpr) (metric, bool) {
	function := lastName(call.Fun)
	if len(call.Args) == 1 && strings.HasSuffix(function, "Opts") { // a conversion
		return f.definition(call.Args[0])
	}
	if len(call.Args) < 2 {
		return metric{}, false
	}
	if strings.HasPrefix(function, "New") && strings.HasSuffix(function, "Vec") {
		m, ok := f.definition(call.Args[0])
		m.labels = append(m.labels, f.labels(call.Args[1])...)
		return m, ok
	}

	helper, ok := metricHelpers[f.dir+"."+function]
	if function == "NewDesc" {
		helper, ok = metricHelper{labelArgs: 1}, true
	}
	name, hasName := stringOf(call.Args[0])
	help, hasHelp := stringOf(call.Args[1])
	if !ok || !hasName || !hasHelp {
		return metric{}, false
	}

	m := metric{name: helper.prefix + name, help: help}
	m.histogram = helper.histograms && (strings.HasSuffix(name, "_seconds") || strings.HasSuffix(name, "_commands"))
	m.labels = slices.Clone(helper.labels)
	for i, arg := range call.Args[2:] {
		if helper.labelArgs < 0 || i < helper.labelArgs {
			m.labels = append(m.labels, f.labels(arg)...)
		}
	}
	return m, true
}

// labels returns the strings in an expression, and in the lists of strings that it names.
func (f metricFinder) labels(e ast.Expr) []string {
	list := stringsIn(e)
	ast.Inspect(e, func(n ast.Node) bool {
		if name, ok := n.(*ast.Ident); ok {
			list = append(list, f.lists[name.Name]...)
		}
		return true
	})
	return list
}

// stringLists returns the variables of a file, local ones too, that are initialized with a slice literal.
func stringLists(file *ast.File) map[string][]string {
	lists := map[string][]string{}
	add := func(name string, value ast.Expr) {
		if lit, ok := value.(*ast.CompositeLit); ok {
			if _, isSlice := lit.Type.(*ast.ArrayType); isSlice {
				lists[name] = stringsIn(lit)
			}
		}
	}

	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			add(lastName(n.Lhs[0]), n.Rhs[0])
		case *ast.ValueSpec:
			if len(n.Values) > 0 {
				add(n.Names[0].Name, n.Values[0])
			}
		}
		return true
	})
	return lists
}

func stringsIn(e ast.Expr) []string {
	var list []string
	ast.Inspect(e, func(n ast.Node) bool {
		if lit, ok := n.(*ast.BasicLit); ok {
			text, _ := stringOf(lit)
			list = append(list, text)
		}
		return true
	})
	return list
}

package compat

import (
	"go/ast"
	"go/types"
	"regexp"
	"strings"
)

const prometheus = "github.com/prometheus/client_golang/prometheus"

// variable matches a string literal that is the name of an environment variable, and no sentence about one.
var variable = regexp.MustCompile(`^"(PACELINE_[A-Z_]*[A-Z]|NO_COLOR)=?"$`)

// declared returns the facts that a short run would not show, because they need a rare event.
func declared(s *source) Surface {
	v, found := newValues(s), Surface{}
	for _, event := range v.in(s.clientField("Event", "Type")) {
		noun, verb, _ := strings.Cut(event, ".")
		found.add("events", noun, verb)
	}
	if code := s.clientField("Problem", "Code"); code != nil {
		found.add("problem-codes", "code", v.constants(code.Type())...)
	}

	for n := range s.nodes {
		if literal, ok := n.(*ast.BasicLit); ok && variable.MatchString(literal.Value) {
			found.add("environment", "named in the code", strings.Trim(literal.Value, `"=`))
		}
		for _, name := range v.metricNames(n) {
			found.add("metrics", name, "declared")
		}
		if name, labels := v.metricLabels(n); name != "" {
			found.add("metrics", name, product([]string{"label"}, "=", labels)...)
		}
	}
	return found
}

// clientField returns a field of a struct of package client, or nil.
func (s *source) clientField(structName, field string) types.Object {
	client := s.packages[module+"/client"]
	o := client.Scope().Lookup(structName)
	if o == nil {
		return nil
	}
	found, _, _ := types.LookupFieldOrMethod(o.Type(), false, client, field)
	return found
}

// prometheusName returns the name of a function or type of the Prometheus client, or "".
func (v *values) prometheusName(e ast.Expr) string {
	o := v.object(e)
	if o == nil || o.Pkg() == nil || !strings.HasPrefix(o.Pkg().Path(), prometheus) {
		return ""
	}
	return o.Name()
}

// metricNames returns the metrics that a call of NewDesc or a literal of options declares.
func (v *values) metricNames(n ast.Node) []string {
	if call, ok := n.(*ast.CallExpr); ok && v.prometheusName(call.Fun) == "NewDesc" {
		return v.of(call.Args[0])
	}
	literal, ok := n.(*ast.CompositeLit)
	if !ok || !strings.HasSuffix(v.prometheusName(literal.Type), "Opts") {
		return nil
	}

	parts := map[string][]string{}
	for _, element := range literal.Elts {
		if field, ok := element.(*ast.KeyValueExpr); ok {
			parts[types.ExprString(field.Key)] = v.of(field.Value)
		}
	}
	names := parts["Name"]
	for _, prefix := range []string{"Subsystem", "Namespace"} {
		if len(parts[prefix]) > 0 {
			names = product(parts[prefix], "_", names)
		}
	}
	return names
}

// metricLabels returns the labels of a vector that is declared with literals. It has no
// series until something is counted, so a scrape may not show them.
func (v *values) metricLabels(n ast.Node) (name string, labels []string) {
	call, ok := n.(*ast.CallExpr)
	if !ok || len(call.Args) != 2 || !strings.HasSuffix(v.prometheusName(call.Fun), "Vec") {
		return "", nil
	}
	names := v.metricNames(call.Args[0])
	list, ok := call.Args[1].(*ast.CompositeLit)
	if !ok || len(names) != 1 {
		return "", nil
	}

	for _, label := range list.Elts {
		labels = append(labels, v.of(label)...)
	}
	return names[0], labels
}

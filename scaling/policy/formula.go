package policy

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/expr-lang/expr/file"
	"github.com/expr-lang/expr/parser/lexer"
	"github.com/expr-lang/expr/parser/operator"

	"github.com/pacelinehq/paceline/fsm"
)

// Bounds of a formula: its bytes, and the metrics that it names.
const (
	maxFormula       = 1024
	maxFormulaInputs = 16
)

// Formula computes a metric from others. It is the arithmetic of expr-lang, without
// loops, so it takes at most one step for each of its parts.
type Formula struct {
	// Metrics are its inputs.
	Metrics []string
	root    term
}

// term computes a part of a formula. True is 1, false is 0, and NaN spreads to the result.
type term func(size float64, totals []float64) float64

const formulaSyntax = `use numbers, metrics, size, metric("NAME"), + - * / % **, comparisons, and, or, not, ?:, min, max, abs, ceil, floor, round`

var unaryOperations = map[string]func(float64) float64{
	"-": func(a float64) float64 { return -a }, "+": func(a float64) float64 { return a },
	"!": not, "not": not, "abs": math.Abs, "ceil": math.Ceil, "floor": math.Floor, "round": math.Round,
}

var binaryOperations = map[string]func(a, b float64) float64{
	"+": func(a, b float64) float64 { return a + b }, "-": func(a, b float64) float64 { return a - b },
	"*": func(a, b float64) float64 { return a * b }, "/": func(a, b float64) float64 { return a / b },
	"<": func(a, b float64) float64 { return truth(a < b) }, "<=": func(a, b float64) float64 { return truth(a <= b) },
	">": func(a, b float64) float64 { return truth(a > b) }, ">=": func(a, b float64) float64 { return truth(a >= b) },
	"==": func(a, b float64) float64 { return truth(a == b) }, "!=": func(a, b float64) float64 { return truth(a != b) },
	"%": math.Mod, "**": math.Pow, "^": math.Pow, "min": math.Min, "max": math.Max,
}

func not(a float64) float64 { return truth(a == 0) }

func truth(holds bool) float64 {
	if holds {
		return 1
	}
	return 0
}

// CheckFormula returns what is wrong with a policy's formula, if it has one.
func CheckFormula(p *fsm.Policy) []fsm.FieldError {
	if p.Formula == "" {
		return nil
	}
	switch f, err := ParseFormula(p.Formula); {
	case err != nil:
		return []fsm.FieldError{{Field: "formula", Message: err.Error()}}
	case slices.Contains(f.Metrics, p.Metric):
		return []fsm.FieldError{{Field: "formula", Message: "refers to its own result, " + p.Metric + "; give the policy's metric another name"}}
	}
	return nil
}

// ParseFormula parses a formula. An error continues the words "the formula".
func ParseFormula(text string) (*Formula, error) {
	if len(text) > maxFormula {
		return nil, fmt.Errorf("must be at most %d bytes long", maxFormula)
	}
	tokens, err := lexer.Lex(file.NewSource(text))
	if at, ok := errors.AsType[*file.Error](err); ok {
		return nil, fmt.Errorf("has a syntax error at column %d: %s", at.Column+1, at.Message)
	} else if err != nil {
		return nil, fmt.Errorf("has a syntax error: %w", err)
	}
	c := compiler{tokens: append(tokens, lexer.Token{Kind: lexer.EOF})}
	root := c.conditional()
	if t := c.next(); t.Kind != lexer.EOF {
		c.refuse(t)
	}
	switch {
	case c.err != nil:
		return nil, c.err
	case len(c.metrics) > maxFormulaInputs:
		return nil, fmt.Errorf("uses %d metrics; at most %d are allowed", len(c.metrics), maxFormulaInputs)
	}
	return &Formula{c.metrics, root}, nil
}

// Evaluate returns the result for a desired size and the totals of Metrics; NaN after a division by 0 or an overflow.
func (f *Formula) Evaluate(size int, totals []float64) float64 { return f.root(float64(size), totals) }

// compiler turns expr-lang's tokens into terms, by its table of operators. The library's own parser
// would add 8 MB to the binary: it finds methods by name, so the linker keeps those of every type.
type compiler struct {
	// tokens are those left; the last one is the end, and stays.
	tokens  []lexer.Token
	metrics []string
	err     error
}

func (c *compiler) next() lexer.Token {
	t := c.tokens[0]
	if len(c.tokens) > 1 {
		c.tokens = c.tokens[1:]
	}
	return t
}

// accept skips a sign if it comes next, and reports whether it did.
func (c *compiler) accept(sign string) bool {
	if t := c.tokens[0]; t.Kind != lexer.Operator && t.Kind != lexer.Bracket || t.Value != sign {
		return false
	}
	c.next()
	return true
}

func (c *compiler) expect(sign string) {
	if !c.accept(sign) {
		c.refuse(c.next())
	}
}

// refuse notes the first token that does not fit.
func (c *compiler) refuse(t lexer.Token) term {
	switch {
	case c.err != nil:
	case t.Kind == lexer.EOF:
		c.err = errors.New("ends unexpectedly")
	default:
		c.err = fmt.Errorf("has an unexpected %q at column %d; %s", t.Value, t.From+1, formulaSyntax)
	}
	return nil
}

// conditional compiles a whole expression, which may be a ? b : c.
func (c *compiler) conditional() term {
	first := c.binary(0)
	if !c.accept("?") {
		return first
	}
	then := c.conditional()
	c.expect(":")
	return choice(first, then, c.conditional())
}

// binary compiles operands that are joined by operators of at least a precedence.
func (c *compiler) binary(precedence int) term {
	for left, last := c.operand(), ""; ; {
		t := c.tokens[0]
		op, ok := operator.Binary[t.Value]
		if !ok || op.Precedence < precedence || !c.accept(t.Value) {
			return left
		}
		if operator.IsComparison(last) && operator.IsComparison(t.Value) { // a < b < c would compare a truth with c
			return c.refuse(t)
		}
		if op.Associativity == operator.Left {
			op.Precedence++
		}
		left, last = c.operation(t, left, c.binary(op.Precedence)), t.Value
	}
}

func (c *compiler) operand() term {
	t := c.next()
	switch op, isUnary := operator.Unary[t.Value]; {
	case t.Kind == lexer.Operator && isUnary:
		return c.operation(t, c.binary(op.Precedence))
	case t.Is(lexer.Bracket, "("):
		defer c.expect(")")
		return c.conditional()
	case t.Kind == lexer.Number:
		if v, err := strconv.ParseFloat(t.Value, 64); err == nil {
			return constant(v)
		}
	case t.Kind != lexer.Identifier || slices.Contains([]string{"true", "false", "nil"}, t.Value):
	case c.accept("("):
		defer c.expect(")")
		return c.call(t)
	case t.Value == "size":
		return func(size float64, _ []float64) float64 { return size }
	default:
		return c.input(t)
	}
	return c.refuse(t)
}

// call compiles a function with its arguments.
func (c *compiler) call(name lexer.Token) term {
	if name.Value == "metric" && c.tokens[0].Kind == lexer.String {
		return c.input(c.next())
	}
	arguments := []term{c.conditional()}
	for c.accept(",") {
		arguments = append(arguments, c.conditional())
	}
	return c.operation(name, arguments...)
}

func (c *compiler) input(name lexer.Token) term {
	metric := name.Value
	if !fsm.ValidMetric(metric) {
		return c.refuse(name)
	}
	if !slices.Contains(c.metrics, metric) {
		c.metrics = append(c.metrics, metric)
	}
	k := slices.Index(c.metrics, metric)
	return func(_ float64, totals []float64) float64 { return totals[k] }
}

// operation compiles an operator or a function.
func (c *compiler) operation(t lexer.Token, terms ...term) term {
	name := t.Value
	switch unary, binary := unaryOperations[name], binaryOperations[name]; {
	case t.Is(lexer.Operator, "and", "&&"):
		return choice(terms[0], choice(terms[1], constant(1), constant(0)), constant(0))
	case t.Is(lexer.Operator, "or", "||"):
		return choice(terms[0], constant(1), choice(terms[1], constant(1), constant(0)))
	case len(terms) == 1 && unary != nil:
		return combine(func(a, _ float64) float64 { return unary(a) }, terms[0], constant(0))
	case len(terms) > 1 && binary != nil:
		result := terms[0]
		for _, next := range terms[1:] {
			result = combine(binary, result, next)
		}
		return result
	}
	return c.refuse(t)
}

func constant(v float64) term { return func(float64, []float64) float64 { return v } }

func combine(operation func(a, b float64) float64, left, right term) term {
	return func(size float64, totals []float64) float64 {
		a, b := left(size, totals), right(size, totals)
		if v := operation(a, b); !math.IsNaN(a) && !math.IsNaN(b) && !math.IsInf(v, 0) {
			return v
		}
		return math.NaN()
	}
}

func choice(condition, then, otherwise term) term {
	return func(size float64, totals []float64) float64 {
		switch v := condition(size, totals); {
		case math.IsNaN(v):
			return v
		case v != 0:
			return then(size, totals)
		}
		return otherwise(size, totals)
	}
}

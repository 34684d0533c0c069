package luascript

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// directive is a conversion of string.format, such as %-8.3f.
type directive struct {
	flags     string
	width     int
	precision int // -1 for none
	verb      byte
}

func stringFormat(r *run) int {
	format := r.stringArg(1)
	out := buffer{run: r}

	for arg := 2; ; {
		literal, rest, found := strings.Cut(format, "%")
		out.write(literal)
		if !found {
			return out.push()
		}

		if strings.HasPrefix(rest, "%") {
			out.write("%")
			format = rest[1:]
			continue
		}

		var d directive
		d, format = r.parseDirective(rest)
		r.writeArgument(&out, d, arg)
		arg++
	}
}

func (r *run) parseDirective(s string) (d directive, rest string) {
	rest = strings.TrimLeft(s, "-+ #0")
	d.flags = s[:len(s)-len(rest)]
	if len(d.flags) > 5 {
		r.RaiseError("invalid format (repeated flags)")
	}

	d.width, rest = r.parseWidth(rest)
	d.precision = -1
	if strings.HasPrefix(rest, ".") {
		d.precision, rest = r.parseWidth(rest[1:])
	}

	if rest == "" {
		r.RaiseError("invalid option '%s' to 'format'", "%")
	}
	d.verb = rest[0]
	return d, rest[1:]
}

func (r *run) parseWidth(s string) (width int, rest string) {
	rest = strings.TrimLeft(s, "0123456789")
	digits := s[:len(s)-len(rest)]
	if len(digits) > 2 {
		r.RaiseError("invalid format (width or precision too long)")
	}

	width, _ = strconv.Atoi(digits) // none is 0
	return width, rest
}

func (r *run) writeArgument(out *buffer, d directive, arg int) {
	switch d.verb {
	case 'c':
		out.write(d.pad(string([]byte{byte(r.intArg(arg))})))
	case 'd', 'i':
		out.write(d.sprintf('d', toInteger(r.numberArg(arg))))
	case 'o', 'u', 'x', 'X':
		out.write(d.formatUnsigned(toUnsigned(r.numberArg(arg))))
	case 'e', 'E', 'f', 'g', 'G':
		out.write(d.formatFloat(r.numberArg(arg)))
	case 'q':
		writeQuoted(out, r.stringArg(arg), &luaEscapes)
	case 's':
		s := r.stringArg(arg)
		if d.precision >= 0 {
			s = s[:min(len(s), d.precision)]
		}
		out.write(d.pad(s))
	default:
		r.RaiseError("invalid option '%%%c' to 'format'", d.verb)
	}
}

// pad counts bytes, where package fmt counts characters.
func (d directive) pad(s string) string {
	padding := strings.Repeat(" ", max(0, d.width-len(s)))
	if strings.Contains(d.flags, "-") {
		return s + padding
	}
	return padding + s
}

func (d directive) sprintf(verb byte, value any) string {
	format := "%" + d.flags
	if d.width > 0 {
		format += strconv.Itoa(d.width)
	}
	if d.precision >= 0 {
		format += "." + strconv.Itoa(d.precision)
	}
	return fmt.Sprintf(format+string(rune(verb)), value)
}

func (d directive) formatUnsigned(n uint64) string {
	d.flags = strings.ReplaceAll(strings.ReplaceAll(d.flags, "+", ""), " ", "")
	if d.verb == 'u' {
		return d.sprintf('d', n)
	}
	return d.sprintf(d.verb, n)
}

func (d directive) formatFloat(n float64) string {
	if math.IsInf(n, 0) || math.IsNaN(n) {
		return d.pad(formatNumber(n))
	}

	if d.precision < 0 {
		d.precision = 6
	}
	return d.sprintf(d.verb, n)
}

// escapes has the replacements for the ASCII characters that need one.
type escapes [128]string

var luaEscapes = escapes{'"': `\"`, '\\': `\\`, '\n': "\\\n", '\r': `\r`, 0: `\000`}

func writeQuoted(out *buffer, s string, table *escapes) {
	out.write(`"`)

	copied := 0
	for i := range len(s) {
		if c := s[i]; int(c) < len(table) && table[c] != "" {
			out.write(s[copied:i])
			out.write(table[c])
			copied = i + 1
		}
	}

	out.write(s[copied:])
	out.write(`"`)
}

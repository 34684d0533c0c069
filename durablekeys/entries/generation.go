package entries

import (
	"strconv"
	"strings"
)

// A key's values have the generation that its head names. Those of any other are staged, or await a sweep.

// generationDigits is how many hexadecimal digits the name of a value has for a generation other than 0.
const generationDigits = 16

// valuePrefix returns what the entries of a generation's values begin with.
func (k *key) valuePrefix(generation uint64) string {
	if generation == 0 {
		return valueKind + tagOf(k.name)
	}
	return laterValueKind + tagOf(k.name) + padded(generation, generationDigits)
}

// splitGeneration returns the parts of the entry of a later generation's value, after its hash tag.
func splitGeneration(rest string) (generation uint64, name string) {
	split := min(len(rest), generationDigits)
	generation, _ = strconv.ParseUint(rest[:split], 16, 64) // only damage fails
	return generation, rest[split:]
}

// Current shows the entries of a frozen shard as if every key had only generation 0, with its present values.
type Current struct {
	// Get returns the value of an entry, or "".
	Get func(name string) string

	// tag is that of the last key that was looked up, and generation its head's.
	tag        string
	generation uint64
}

// Prefixes returns those of the stored entries that may be shown with a prefix.
func (*Current) Prefixes(prefix string) []string {
	rest, isOfValues := strings.CutPrefix(prefix, valueKind)
	if !isOfValues {
		return []string{prefix}
	}

	if end := strings.IndexByte(rest, '}'); end >= 0 {
		rest = rest[:end+1]
	}
	return []string{prefix, laterValueKind + rest}
}

// NameOf returns the name under which an entry is shown, or "" if it is hidden.
func (c *Current) NameOf(entry string) string {
	kind, _, _ := strings.Cut(entry, "{")
	if kind != valueKind && kind != laterValueKind {
		return entry
	}

	end := max(len(kind), strings.IndexByte(entry, '}')+1)
	if tag := entry[len(kind):end]; tag != c.tag {
		h, _ := decodeHead(c.Get(headKind + tag)) // a key without a head has generation 0
		c.tag, c.generation = tag, h.generation
	}

	generation, name := uint64(0), entry[end:]
	if kind == laterValueKind {
		generation, name = splitGeneration(name)
	}
	if generation != c.generation {
		return ""
	}
	return valueKind + c.tag + name
}

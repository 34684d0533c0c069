package compose

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// anyItem stands for the items of a list in a path.
const anyItem = "[]"

// maxExtends is how many services that extend each other are searched for a key.
const maxExtends = 16

// document is a YAML document of the project. The library forgets lines, so messages look them up here.
type document struct {
	file string // as the user would write it
	root *yaml.Node
}

// documents are in the order in which they count: an override file comes before the file that it overrides.
type documents []document

// at returns where a key is written, or else the nearest key around it. In a list, an element of the path selects the
// first item that contains its text.
func (d documents) at(path ...string) Place {
	place, _ := d.find(path)
	return place
}

// find is [documents.at], and also reports whether the key itself was found.
func (d documents) find(path []string) (best Place, isExact bool) {
	bestDepth := -1
	for range maxExtends {
		for _, doc := range d {
			line, depth := descend(doc.root, path)
			if depth > bestDepth {
				best, bestDepth = Place{doc.file, line}, depth
			}
		}

		if bestDepth == len(path) || len(path) < 3 || path[0] != "services" {
			break
		}
		base := d.baseOf(path[1])
		if base == "" {
			break
		}
		path = slices.Concat([]string{"services", base}, path[2:])
	}
	return best, bestDepth == len(path)
}

// baseOf returns the service that one extends, or "".
func (d documents) baseOf(service string) string {
	for _, doc := range d {
		extends := get(doc.root, "services", service, "extends")
		if named := get(extends, "service"); named != nil {
			return named.Value
		}
		if extends != nil {
			return extends.Value
		}
	}
	return ""
}

// descend follows a path as far as it exists, and returns the last line and the number of steps.
func descend(n *yaml.Node, path []string) (line, depth int) {
	if len(path) == 0 {
		return 0, 0
	}

	for _, item := range itemsOf(n) {
		if path[0] != anyItem && !mentions(item, path[0]) {
			continue
		}
		if innerLine, innerDepth := descend(item, path[1:]); innerDepth+1 > depth {
			line, depth = max(innerLine, item.Line), innerDepth+1
		}
	}

	for _, e := range entriesOf(n) {
		if e.key.Value != path[0] {
			continue
		}
		innerLine, innerDepth := descend(e.value, path[1:])
		if innerDepth == 0 {
			return e.key.Line, 1
		}
		return innerLine, innerDepth + 1
	}
	return line, depth
}

func mentions(item *yaml.Node, text string) bool {
	inValue := func(e entry) bool { return strings.Contains(e.value.Value, text) }
	return strings.Contains(item.Value, text) || slices.ContainsFunc(entriesOf(item), inValue)
}

type entry struct{ key, value *yaml.Node }

// entriesOf returns the entries of a map: its own first, then those that it merges. Any other node has none.
func entriesOf(n *yaml.Node) (entries []entry) {
	seen := map[*yaml.Node]bool{}
	for queue := []*yaml.Node{n}; len(queue) > 0; queue = queue[1:] {
		m := resolved(queue[0])
		if m == nil || m.Kind != yaml.MappingNode || seen[m] {
			continue
		}
		seen[m] = true

		for pair := range slices.Chunk(m.Content, 2) {
			e := entry{resolved(pair[0]), resolved(pair[1])}
			if e.key.Value == "<<" {
				queue = append(append(queue, e.value), itemsOf(e.value)...)
			} else {
				entries = append(entries, e)
			}
		}
	}
	return entries
}

// itemsOf returns the items of a list. Any other node has none.
func itemsOf(n *yaml.Node) (items []*yaml.Node) {
	if n == nil || n.Kind != yaml.SequenceNode {
		return nil
	}
	for _, item := range n.Content {
		items = append(items, resolved(item))
	}
	return items
}

// get returns the value at a path of keys, or nil.
func get(n *yaml.Node, path ...string) *yaml.Node {
	if values := all(n, path...); len(values) > 0 {
		return values[0]
	}
	return nil
}

// all returns the values at a path of keys, also those that a merge overrides. "*" matches any key.
func all(n *yaml.Node, path ...string) (values []*yaml.Node) {
	if len(path) == 0 {
		return []*yaml.Node{n}
	}
	for _, e := range entriesOf(n) {
		if path[0] == "*" || e.key.Value == path[0] {
			values = append(values, all(e.value, path[1:]...)...)
		}
	}
	return values
}

func resolved(n *yaml.Node) *yaml.Node {
	if n != nil && n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

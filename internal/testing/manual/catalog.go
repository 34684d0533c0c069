package manual

import (
	"fmt"
	"maps"
	"slices"
)

// catalog is a set of names that the code defines and a template explains, one table row each. It makes
// generation fail if either side has a name that the other lacks.
type catalog struct {
	what      string
	cells     map[string]string // the generated cells of each name's row
	described map[string]bool
}

func newCatalog(what string) *catalog {
	return &catalog{what: what, cells: map[string]string{}, described: map[string]bool{}}
}

// add records a name, and the cells that follow it in its row.
func (c *catalog) add(name string, cells ...string) {
	c.cells[name] = code(name)
	for _, cell := range cells {
		c.cells[name] += " | " + cell
	}
}

// describe returns the first cells of a name's row.
func (c *catalog) describe(name string) (string, error) {
	cells, ok := c.cells[name]
	if !ok {
		return "", fmt.Errorf("the code has no %s %q", c.what, name)
	}
	c.described[name] = true
	return cells, nil
}

// complete returns an error if a name has no row.
func (c *catalog) complete() error {
	missing := slices.DeleteFunc(slices.Sorted(maps.Keys(c.cells)), func(name string) bool { return c.described[name] })
	if len(missing) > 0 {
		return fmt.Errorf("internal/testing/manual/pages has no row for the %s %q", c.what, missing)
	}
	return nil
}

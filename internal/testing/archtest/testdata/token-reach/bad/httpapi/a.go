package httpapi

import "slices"

func admit(c *call, names []string) bool {
	return c.caller.Covers(names[0]) || slices.ContainsFunc(names, c.caller.Covers)
}

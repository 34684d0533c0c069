package fsm

import (
	"cmp"
	"strings"
)

// Link gives instances the address of an internal service, as the variables NAME_HOST, NAME_PORT and, for HTTP,
// NAME_URL. It is no access control. Links require feature level 11.
type Link struct {
	// Group is the group of the internal service.
	Group string `json:"group"`
	// As is the NAME in the variables; by default the group's name in upper case, with underscores for dashes.
	As string `json:"as,omitempty"`
}

// Prefix returns the NAME in the link's variables.
func (l Link) Prefix() string {
	return cmp.Or(l.As, strings.ToUpper(strings.ReplaceAll(l.Group, "-", "_")))
}

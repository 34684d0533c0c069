package api

import (
	"encoding/base64"
	"iter"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

// Page selects a part of a listing. Rows come in the order of their keys, and the cursor is the key of the last row seen.
type Page struct {
	Limit int
	After string
}

// Page reads limit and cursor.
func (c *Call) Page() (Page, error) {
	p := Page{Limit: c.Query.Number("limit", limits.DefaultPage)}
	if p.Limit < 1 || p.Limit > limits.MaxPage {
		return p, InvalidField("query", "", "limit", "must be between 1 and 1000")
	}
	if cursor := c.Query.Get("cursor"); cursor != "" {
		key, err := base64.RawURLEncoding.DecodeString(cursor)
		if err != nil || len(key) < 2 || key[0] != cursorVersion {
			return p, ErrBadCursor()
		}
		p.After = string(key[1:])
	}
	return p, c.Query.checkLabelFilter()
}

// ErrBadCursor is the error for a cursor that this API did not issue.
func ErrBadCursor() error { return InvalidField("query", "", "cursor", "is not a valid cursor") }

// StatePage returns the requested page and the state to list it from.
func (c *Call) StatePage() (Page, *fsm.State, error) {
	p, err := c.Page()
	if err != nil {
		return p, nil, err
	}
	s, err := c.State()
	return p, s, err
}

// GroupPage is [Call.StatePage] for a listing below a group, which it also returns.
func (c *Call) GroupPage() (Page, *fsm.State, *fsm.Group, error) {
	p, s, err := c.StatePage()
	if err != nil {
		return p, nil, nil, err
	}
	g, err := FindGroup(c, s)
	return p, s, g, err
}

// cursorVersion tells apart the formats that cursors may have over time.
const cursorVersion = '1'

// CursorOf returns the cursor of the page that follows a key.
func CursorOf(key string) string {
	return base64.RawURLEncoding.EncodeToString(append([]byte{cursorVersion}, key...))
}

// FirstKey is the first key that may be on the page, for tables that can be
// entered anywhere.
func (p Page) FirstKey() string {
	if p.After == "" {
		return ""
	}
	return p.After + "\x00"
}

// ListPage responds with one page of the rows that pass keep and the label filter. seq yields the rows in the cursor's order,
// and skip reports whether a key was on an earlier page. Both functions may be nil.
//
// Row is a pointer type, so that all lists share one compiled copy of the function.
func ListPage[Row any](c *Call, p Page, seq iter.Seq2[string, Row], skip func(key string) bool, keep func(Row) bool) error {
	out := client.List[Row]{Items: make([]Row, 0, min(p.Limit, limits.DefaultPage))}
	last := ""
	for key, row := range seq {
		if skip != nil && p.After != "" && skip(key) {
			continue
		}
		if (keep != nil && !keep(row)) || !c.Query.hasWantedLabels(row) {
			continue
		}
		if len(out.Items) == p.Limit {
			out.Next = CursorOf(last)
			break
		}
		out.Items = append(out.Items, row)
		last = key
	}
	if err := c.Found(len(out.Items)); err != nil {
		return err
	}
	return c.JSON(http.StatusOK, out)
}

// Beyond skips the rows of earlier pages of a listing that goes backward.
func (p Page) Beyond() func(string) bool { return func(key string) bool { return key >= p.After } }

// MapRows converts each row of a listing.
func MapRows[A, B any](rows iter.Seq2[string, A], change func(A) B) iter.Seq2[string, B] {
	return func(yield func(string, B) bool) {
		for name, row := range rows {
			if !yield(name, change(row)) {
				return
			}
		}
	}
}

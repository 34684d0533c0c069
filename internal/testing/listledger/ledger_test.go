package listledger_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/listledger"
)

type story = listledger.Story

// Each story begins with a booking at the ranks 1 and 2.
func TestLedgerFindsPlantedViolations(t *testing.T) {
	for name, c := range map[string]struct {
		tell func(s *story)
		want string
	}{
		"a whole page":                 {tell: func(s *story) { s.Page(1, 2) }},
		"a page that ends between two": {tell: func(s *story) { s.BeginPage("ann", 2)(1) }},
		"a change during the page": {tell: func(s *story) {
			end := s.BeginPage("ann", 9)
			s.Send(3)(listledger.Acknowledged)
			end(1, 2)
		}},
		"an unknown outcome that takes effect late": {tell: func(s *story) {
			s.Send(3)(listledger.Unknown)
			s.Page(1, 2)
			s.Count(2)
			s.Count(1)
			s.Page(3)
		}},

		"a lost entry":    {func(s *story) { s.Page(1) }, listledger.ListsAreComplete},
		"a doubled entry": {func(s *story) { s.Page(1, 2, 2) }, listledger.PagesAreOrdered},
		"a wrong order":   {func(s *story) { s.Page(2, 1) }, listledger.PagesAreOrdered},
		"a low count":     {func(s *story) { s.Count(1) }, listledger.CountsAreRight},
		"a high count":    {func(s *story) { s.Count(3) }, listledger.CountsAreRight},
		"another key":     {func(s *story) { s.BeginPage("bob", 9)(1) }, listledger.RepliesAreReadable},
		"a stale shard": {func(s *story) {
			s.Send(3)(listledger.Acknowledged)
			s.Page(1, 2)
		}, listledger.ListsAreCurrent},
		"half of a change": {func(s *story) {
			s.Send(3, 4)
			s.Page(3)
		}, listledger.ListsAreComplete},
		"a change that is shown, and then lost": {func(s *story) {
			s.Send(3)(listledger.Unknown)
			s.Page(3)
			s.Page(1, 2)
		}, listledger.ListsAreCurrent},
		"a refused change": {func(s *story) {
			s.Send(3)(listledger.Refused)
			s.Page(3)
		}, listledger.RefusalsAreFinal},
		"a change that is shown, and then refused": {func(s *story) {
			end := s.Send(3)
			s.Page(3)
			end(listledger.Refused)
		}, listledger.RefusalsAreFinal},
		"an entry after the erasure": {func(s *story) {
			s.Erase()
			s.Page(2)
		}, listledger.ErasuresAreWhole},
	} {
		s := listledger.NewStory()
		s.Send(1, 2)(listledger.Acknowledged)
		c.tell(s)

		want := slices.DeleteFunc([]string{c.want}, func(check string) bool { return check == "" })
		if !slices.Equal(s.Broken, want) {
			t.Errorf("%s: got %q, want %q", name, s.Broken, want)
		}
	}
}

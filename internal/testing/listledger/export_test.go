package listledger

// Story has a ledger with one booking.
type Story struct {
	ledger  *Ledger
	booking *booking
	// Broken has the checks that were violated.
	Broken []string
}

// The outcomes of a change.
const (
	Unknown      = unknown
	Acknowledged = acknowledged
	Refused      = refused
)

// NewStory returns a story whose booking has no entries yet.
func NewStory() *Story {
	s := &Story{}
	s.ledger = New(func(check, _ string, _ ...any) { s.Broken = append(s.Broken, check) })
	s.booking = s.ledger.newBooking("ann")
	return s
}

// Send begins a change of the booking's ranks, and returns what ends it.
func (s *Story) Send(ranks ...int) (end func(outcome)) { return s.begin(&change{ranks: ranks}) }

// Erase erases the booking.
func (s *Story) Erase() { s.begin(&change{isErasure: true})(acknowledged) }

func (s *Story) begin(c *change) (end func(outcome)) {
	s.ledger.begin(s.booking, c)
	return func(o outcome) { s.ledger.end(s.booking, c, o) }
}

// BeginPage begins a page of a user's ranks below a bound, and returns what checks the ranks that it has for the booking.
func (s *Story) BeginPage(user string, below int) (end func(ranks ...int)) {
	began := s.ledger.now()
	return func(ranks ...int) {
		var entries []entry
		for _, rank := range ranks {
			entries = append(entries, entry{s.booking.key, rank})
		}
		s.ledger.checkPage(user, began, span{everything.low, below}, entries)
	}
}

// Page checks a whole list.
func (s *Story) Page(ranks ...int) { s.BeginPage(s.booking.user, everything.high)(ranks...) }

// Count checks the count of a whole list.
func (s *Story) Count(count int) {
	s.ledger.checkCount(s.booking.user, s.ledger.now(), everything, count)
}

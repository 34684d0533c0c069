package multi

import (
	"fmt"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// Have says up to where the copy has the writes of each origin.
func (c *Copy) Have() string {
	b := []byte{}
	for _, k := range c.have {
		b = fmt.Appendf(b, "%d.%d≤%d ", k.Store, k.Since, k.clock)
	}
	return string(b)
}

// OriginOf returns the origin of a key's newest entry.
func (c *Copy) OriginOf(key string) Origin {
	if e := c.newest(key); e != nil {
		return e.Origin
	}
	return Origin{}
}

// Covers reports whether the copy's marks cover a write.
func (c *Copy) Covers(o Origin, n replica.Number) bool { return c.have.of(o) >= n }

// Origins is the number of marks.
func (c *Copy) Origins() int { return len(c.have) }

// WithoutMarks returns a question as if its sender had nothing.
func (m *Message) WithoutMarks() *Message {
	m.have = nil
	return m
}

// Asks reports whether the message is a question.
func (m *Message) Asks() bool { return m.asks }

package listeners

import "github.com/pacelinehq/paceline/durablekeys"

// cohort is the listeners of a key that have one cursor. The client's lock guards it.
type cohort struct {
	key     string
	cursor  durablekeys.Cursor
	members map[string]*listener
	// poller is nil while none has it.
	poller *poller
}

// apply passes an update to the members, and advances the cursor.
func (c *cohort) apply(u *update) {
	c.showProgress(u.Progress)
	for _, p := range u.Publications {
		for _, f := range p.Frames {
			c.send(f)
		}
		for _, id := range p.Close {
			if l := c.members[id]; l != nil {
				l.close(p.Reason)
			}
		}

		c.cursor = p.Cursor
		c.showProgress(u.Progress)
	}

	if u.Close != "" {
		c.close(u.Close)
	}
}

// showProgress sends the progress that belongs at the cursor.
func (c *cohort) showProgress(list []progress) {
	for _, p := range list {
		if p.At != c.cursor {
			continue
		}
		for _, data := range p.Frames {
			c.send(durablekeys.AddressedFrame{Data: data})
		}
	}
}

func (c *cohort) send(f durablekeys.AddressedFrame) {
	receivers := c.members
	if len(f.To) > 0 {
		receivers = map[string]*listener{}
	}
	for _, id := range f.To {
		if l := c.members[id]; l != nil {
			receivers[id] = l
		}
	}

	shared := &durablekeys.SharedFrame{Frame: f.Frame, Receivers: len(receivers)}
	for _, l := range receivers {
		l.to.Send(shared)
	}
}

func (c *cohort) close(why durablekeys.Reason) {
	for _, l := range c.members {
		l.close(why)
	}
}

func (l *listener) close(why durablekeys.Reason) {
	l.leave()
	l.to.Close(why)
}

// merge returns a cohort with the members of two that have one cursor.
func merge(a, b *cohort) *cohort {
	if len(a.members) < len(b.members) {
		a, b = b, a
	}
	for id, l := range b.members {
		a.members[id], l.cohort = l, a
	}
	return a
}

package entries

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// page gathers the values of a read, within its limits.
type page struct {
	response     []byte
	count, bytes int
	limit        int
	isCut        bool
}

// fits counts a value, and reports whether the page may have it.
func (p *page) fits(name string, size int) bool {
	p.count++
	p.bytes += len(name) + size
	p.isCut = p.count > p.limit || p.bytes > durablekeys.MaxRead
	return !p.isCut
}

func (p *page) add(name, value string) { p.response = appendValue(p.response, name, value) }

// usualRead bounds the memory that is reserved for a response before its size is known.
const usualRead = 4 << 10

func (k *key) read(from Values, q durablekeys.Query) error {
	p := page{limit: durablekeys.MaxReadValues}
	p.response = newResponse(k.head, min(k.head.bytes+valueOverhead*k.head.count, usualRead))
	isPaged := q.Limit > 0 && len(q.Names) == 0
	if isPaged {
		p.limit = min(p.limit, q.Limit)
	}

	if len(q.Names) > 0 {
		k.readNamed(from, &p, q.Names)
	} else if k.head.count > 0 {
		k.readRange(from, &p, q)
	}

	if p.isCut && !isPaged {
		return fsm.Errorf(fsm.TooLarge, "", "", "the read selects more than %d values or %d bytes", durablekeys.MaxReadValues, durablekeys.MaxRead).
			WithHint("select fewer with name or prefix, or read page by page with limit and after")
	}
	if p.isCut {
		markMore(p.response)
	}
	k.result.Response = p.response
	return nil
}

func (k *key) readNamed(from Values, p *page, names []string) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		value, exists := from.Get(k.valueName(name))
		if exists && p.fits(name, len(value)) {
			p.add(name, value)
		}
		if p.isCut {
			return
		}
	}
}

// pastNames sorts after every name, because names are UTF-8.
const pastNames = "\xff"

func (k *key) readRange(from Values, p *page, q durablekeys.Query) {
	selected := k.valueName(q.Prefix)
	nameAt := len(selected) - len(q.Prefix)
	before := cmp.Or(q.Before, pastNames)
	visit := func(entry string, value LazyValue) bool {
		name := entry[nameAt:]
		if name < q.After || name >= before {
			return false
		}

		if name != q.After && p.fits(name, value.Size()) {
			p.add(name, value.Read())
		}
		return !p.isCut
	}

	switch {
	case q.IsReverse:
		from.ScanBackward(k.valueName(min(before, q.Prefix+pastNames)), selected, visit)
	case q.After > q.Prefix:
		from.ScanLazily(k.valueName(q.After), selected, visit)
	default:
		from.ScanLazily(selected, selected, visit)
	}
}

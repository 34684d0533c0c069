package sim

import "fmt"

// wrongRevisions checks that a value of a key always has the same revision, and that a later value has a higher one.
// It returns the first violation of each check for each key.
func wrongRevisions(ops []*op) (bad []string) {
	byKey := map[string][]*op{}
	isReported := map[[2]string]bool{}

	for _, o := range ops {
		if o.revision == 0 {
			continue
		}

		for _, earlier := range byKey[o.key] {
			check := compareRevisions(earlier, o)
			if check != "" && !isReported[[2]string{o.key, check}] {
				bad = append(bad, fmt.Sprintf("%s: %d in %s, then %d in %s", check, earlier.revision, earlier, o.revision, o))
				isReported[[2]string{o.key, check}] = true
			}
		}
		byKey[o.key] = append(byKey[o.key], o)
	}
	return bad
}

// compareRevisions returns the check that two operations on a key violate, or "". No value is written twice.
func compareRevisions(earlier, later *op) (check string) {
	isSameValue := earlier.seenValue() == later.seenValue()
	isOrdered := earlier.ret < later.call && !later.weak

	switch {
	case isSameValue && earlier.revision != later.revision:
		return "a value keeps its revision"
	case !isSameValue && isOrdered && later.revision <= earlier.revision:
		return "revisions rise"
	}
	return ""
}

// seenValue is what an operation on a key has read or written.
func (o *op) seenValue() int {
	if o.verb == verbRead {
		return o.read[o.key]
	}
	return o.value
}

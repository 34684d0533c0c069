package a

func f(v *view, m map[string]int, n int) (err error) {
	if err = v.save(); err != nil {
	}
	if _, ok := m["a"]; ok {
	}
	if v.next = v.pop(); v.next.isDone() {
	}
	if m["a"]++; m["a"] > 3 {
	}
	if last := v.pop(); v.holds(last.name) {
	}
	if v.pop(); n > 0 {
	}
	return nil
}

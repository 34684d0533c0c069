package a

func f(v *view, name string, ok bool, n int) {
	if v.want = v.keep; !v.updating {
	}
	if name = "x"; v.name == "" {
	}
	if v.state, v.step = 1, 2; ok {
	} else if n++; ok {
	}
	if old := v.want; ok {
		_ = old
	}
}

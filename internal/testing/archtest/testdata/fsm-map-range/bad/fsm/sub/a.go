package sub

func f(m map[int]int) {
	for range m {
	}
}

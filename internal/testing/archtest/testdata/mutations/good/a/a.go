package a

func less(x, y int) bool { return x < y }

package fsm

func reaches(t *Token, name string) bool { return t.Covers(name) }

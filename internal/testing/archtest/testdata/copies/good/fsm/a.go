package fsm

func plural(noun string) string { return noun + "s" }

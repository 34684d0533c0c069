package sub

func f() { go f() }

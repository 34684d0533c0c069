package fsm

import (
	"fmt"
	"strconv"
	"unicode"
)

var texts = []string{
	fmt.Sprintf("has %.64q", "a"),
	strconv.Quote("a"),
}

var isLetter = unicode.IsLetter

func say(format string, args ...any) string { return fmt.Sprintf(format, args...) }

package fsm

import (
	"fmt"
	"strconv"
	"unicode"
)

var texts = []string{fmt.Sprintf("has %s %+q", "a", "b"), strconv.QuoteToASCII("a")}

var isControl = unicode.IsControl
